package web

import (
	"context"
	"net/http"

	"dmalloc/message"
)

// monkeyLauncher is a launcher that has a monkey.
type monkeyLauncher interface {
	Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error)
}

func monkeyRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/monkey", name: "monkey", scope: scopeFull, role: message.ReadOnly, about: "show the current or most recent run of the chaos monkey, with a script that replays it",
			status: http.StatusOK, codes: faultCodes, handler: handle(decodeShowMonkey, controlMonkey)},
		{method: "POST", path: "/v1/monkey", name: "startMonkey", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "start the chaos monkey, which injects node and link faults at random intervals, heals each one, and never takes down a majority",
			body: []field{{name: "every", kind: Text, about: "the mean interval between the starts of faults (default 30s)"},
				{name: "faults", kind: Text, about: "comma-separated fault types: kill, pause, partition, oneway, slow, drop, disk-slow (default: all except disk-slow)"},
				{name: "at", kind: Text, about: "the nodes to target: leaders (nodes that lead a company) or backups (all other nodes)"},
				{name: "seed", kind: Count, about: "the random seed (default: random)"},
				{name: "for", kind: Text, example: `"5s"`, about: "stop after this duration (default: run until stopped)"}},
			requestName: "StartChaosMonkeyRequest", status: http.StatusCreated, codes: faultCodes, handler: handle(decodeStartMonkey, controlMonkey)},
		{method: "DELETE", path: "/v1/monkey", name: "stopMonkey", scope: scopeFull, role: message.Admin, unkeyed: launcherState, about: "stop the chaos monkey, and wait until it has healed its faults and compared the replicas",
			status: http.StatusOK, codes: faultCodes, timeout: membershipTimeout, handler: handle(decodeStopMonkey, controlMonkey)},
	}
}

func decodeShowMonkey(*decoder) message.MonkeyRequest { return message.MonkeyRequest{} }

func decodeStopMonkey(*decoder) message.MonkeyRequest {
	return message.MonkeyRequest{Do: message.MonkeyStop}
}

func decodeStartMonkey(d *decoder) message.MonkeyRequest {
	d.allowEmptyBody()
	return message.MonkeyRequest{Do: message.MonkeyStart, EveryMS: faultDuration(d, "every").Milliseconds(), Faults: d.text("faults"),
		At: d.text("at"), Seed: d.uint("seed"), ForMS: faultDuration(d, "for").Milliseconds()}
}

func controlMonkey(ctx context.Context, c *call, _ Heap, q message.MonkeyRequest) (message.Monkey, error) {
	launcher, ok := c.config().Control.(monkeyLauncher)
	if !ok {
		return message.Monkey{}, message.Errorf(message.Unsupported, "this cluster has no launcher, which the monkey needs to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	return launcher.Monkey(ctx, q)
}
