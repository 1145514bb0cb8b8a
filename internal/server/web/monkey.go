package web

import (
	"context"
	"net/http"

	"dmalloc/message"
)

// monkeys is a launcher that has a monkey.
type monkeys interface {
	Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error)
}

func monkeyRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/monkey", name: "monkey", scope: full, role: message.ReadOnly, about: "show the current or most recent run of the chaos monkey, with a script that replays it",
			status: http.StatusOK, codes: faultCodes, handle: handle(decodeShowMonkey, controlMonkey)},
		{method: "POST", path: "/v1/monkey", name: "startMonkey", scope: full, role: message.Admin, unkeyed: launcherState, about: "start the chaos monkey, which injects node and link faults at random intervals, heals each one, and never takes down a majority",
			body: []field{{name: "every", kind: text, about: "the mean interval between the starts of faults (default 30s)"},
				{name: "faults", kind: text, about: "comma-separated fault types: kill, pause, partition, oneway, slow, drop, disk-slow (default: all except disk-slow)"},
				{name: "at", kind: text, about: "the nodes to target: leaders (nodes that lead a company) or backups (all other nodes)"},
				{name: "seed", kind: count, about: "the random seed (default: random)"},
				{name: "for", kind: text, example: `"5s"`, about: "stop after this duration (default: run until stopped)"}},
			requestName: "StartChaosMonkeyRequest", status: http.StatusCreated, codes: faultCodes, handle: handle(decodeStartMonkey, controlMonkey)},
		{method: "DELETE", path: "/v1/monkey", name: "stopMonkey", scope: full, role: message.Admin, unkeyed: launcherState, about: "stop the chaos monkey, and wait until it has healed its faults and compared the replicas",
			status: http.StatusOK, codes: faultCodes, patience: memberTime, handle: handle(decodeStopMonkey, controlMonkey)},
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
	launcher, ok := c.config().Control.(monkeys)
	if !ok {
		return message.Monkey{}, message.Errorf(message.Unsupported, "this cluster has no launcher, which the monkey needs to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	return launcher.Monkey(ctx, q)
}
