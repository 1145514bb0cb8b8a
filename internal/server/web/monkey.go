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
		{method: "GET", path: "/v1/monkey", name: "monkey", scope: full, about: "show the current or most recent run of the chaos monkey, with a script that replays it",
			status: http.StatusOK, answer: message.Monkey{}, codes: faultCodes, handle: (*call).monkey},
		{method: "POST", path: "/v1/monkey", name: "startMonkey", scope: full, unkeyed: launcherState, about: "start the chaos monkey, which injects node and link faults at random intervals, heals each one, and never takes down a majority",
			body: []field{{"every", text, may, "the mean interval between the starts of faults (default 30s)"}, {"faults", text, may, "comma-separated fault types: kill, pause, partition, oneway, slow, drop, disk-slow (default: all except disk-slow)"},
				{"at", text, may, "the nodes to target: leaders (nodes that lead a company) or backups (all other nodes)"}, {"seed", count, may, "the random seed (default: random)"}, {"for", text, may, "stop after this duration (default: run until stopped)"}},
			status: http.StatusCreated, answer: message.Monkey{}, codes: faultCodes, handle: (*call).startMonkey},
		{method: "DELETE", path: "/v1/monkey", name: "stopMonkey", scope: full, unkeyed: launcherState, about: "stop the chaos monkey, and wait until it has healed its faults and compared the replicas",
			status: http.StatusOK, answer: message.Monkey{}, codes: faultCodes, patience: memberTime, handle: (*call).stopMonkey},
	}
}

func (c *call) monkey() error { return c.askMonkey(http.StatusOK, message.MonkeyRequest{}) }

func (c *call) stopMonkey() error {
	return c.askMonkey(http.StatusOK, message.MonkeyRequest{Do: message.MonkeyStop})
}

func (c *call) startMonkey() error {
	q, err := c.monkeyAsked()
	if err != nil {
		return err
	}
	return c.askMonkey(http.StatusCreated, q)
}

func (c *call) askMonkey(status int, q message.MonkeyRequest) error {
	keeper, ok := c.s.cfg.Control.(monkeys)
	if !ok {
		return message.Errorf(message.Unsupported, "this cluster has no launcher, which the monkey needs to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	ctx, cancel := c.context()
	defer cancel()
	is, err := keeper.Monkey(ctx, q)
	if err != nil {
		return err
	}
	return c.json(status, is)
}

// monkeyAsked reads the body of startMonkey, which may be empty.
func (c *call) monkeyAsked() (message.MonkeyRequest, error) {
	q := message.MonkeyRequest{Do: message.MonkeyStart}
	if c.r.ContentLength == 0 {
		return q, nil
	}
	got, release, err := c.members()
	if err != nil {
		return q, err
	}
	defer release()
	for _, f := range c.route.body {
		if got[f.name] == nil {
			continue
		}
		switch f.name {
		case "seed":
			q.Seed, err = f.bits(got)
		case "every", "for":
			d, e := c.lasts(f, got)
			if err = e; f.name == "for" {
				q.ForMS = d.Milliseconds()
			} else {
				q.EveryMS = d.Milliseconds()
			}
		default:
			var b []byte
			if b, err = f.string(got); f.name == "at" {
				q.At = string(b)
			} else {
				q.Faults = string(b)
			}
		}
		if err != nil {
			return q, err
		}
	}
	return q, nil
}
