package nodes

import (
	"context"
	"net/http"

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// monkeyLauncher is a launcher that supports the chaos monkey.
type monkeyLauncher interface {
	Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error)
}

func monkeyRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/monkey",
			Name:    "monkey",
			About:   "show the current or most recent run of the chaos monkey, with a script that replays it",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   faultCodes,
			Handler: web.Handle(decodeShowMonkey, controlMonkey),
		},
		{
			Method: "POST",
			Path:   "/v1/monkey",
			Name:   "startMonkey",
			About: "start the chaos monkey, which injects node and link faults at random intervals, heals each one, " +
				"and never takes down a majority",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Unkeyed:     launcherState,
			RequestName: "StartChaosMonkeyRequest",
			Body: []input.Field{
				{Name: "every", Kind: input.Text, About: "the mean interval between the starts of faults (default 30s)"},
				{
					Name: "faults",
					Kind: input.Text,
					About: "comma-separated fault types: kill, pause, partition, oneway, slow, drop, disk-slow (default: " +
						"all except disk-slow)",
				},
				{
					Name:  "at",
					Kind:  input.Text,
					About: "the nodes to target: leaders (nodes that lead a company) or backups (all other nodes)",
				},
				{Name: "seed", Kind: input.Count, About: "the random seed (default: random)"},
				{Name: "for", Kind: input.Text, Example: `"5s"`, About: "stop after this duration (default: run until stopped)"},
			},
			Status:  http.StatusCreated,
			Codes:   faultCodes,
			Handler: web.Handle(decodeStartMonkey, controlMonkey),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/monkey",
			Name:    "stopMonkey",
			About:   "stop the chaos monkey, and wait until it has healed its faults and compared the replicas",
			Scope:   web.ScopeFull,
			Role:    message.Admin,
			Unkeyed: launcherState,
			Status:  http.StatusOK,
			Codes:   faultCodes,
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeStopMonkey, controlMonkey),
		},
	}
}

// decodeShowMonkey returns a request without an action, which only asks for the monkey's state.
func decodeShowMonkey(*web.Decoder) message.MonkeyRequest { return message.MonkeyRequest{} }

func decodeStopMonkey(*web.Decoder) message.MonkeyRequest {
	return message.MonkeyRequest{Do: message.MonkeyStop}
}

func decodeStartMonkey(d *web.Decoder) message.MonkeyRequest {
	d.AllowEmptyBody()
	return message.MonkeyRequest{
		Do:      message.MonkeyStart,
		EveryMS: faultDuration(d, "every").Milliseconds(),
		Faults:  d.Text("faults"),
		At:      d.Text("at"),
		Seed:    d.Uint("seed"),
		ForMS:   faultDuration(d, "for").Milliseconds(),
	}
}

// controlMonkey serves all three routes, by passing the decoded request to the launcher.
func controlMonkey(ctx context.Context, c *web.Call, _ web.Heap, q message.MonkeyRequest) (message.Monkey, error) {
	launcher, ok := c.Config().Control.(monkeyLauncher)
	if !ok {
		return message.Monkey{}, message.Errorf(message.Unsupported,
			"this cluster has no launcher, which the monkey needs to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	return launcher.Monkey(ctx, q)
}
