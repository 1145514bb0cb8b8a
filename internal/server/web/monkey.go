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
		{method: "GET", path: "/v1/monkey", name: "monkey", scope: full, about: "say what the monkey does, or did last, with a script that does the same again",
			status: http.StatusOK, answer: message.Monkey{}, codes: faultCodes, handle: (*call).monkey},
		{method: "POST", path: "/v1/monkey", name: "startMonkey", scope: full, unkeyed: launcherState, about: "start the monkey: it breaks nodes and links at irregular moments while people work, heals each fault, and never takes a majority",
			body: []field{{"every", text, may, "the mean time between the beginnings of faults, such as 30s, which is the default"}, {"faults", text, may, "kinds of faults with commas: kill, pause, partition, oneway, slow, drop, disk-slow; all but the last by default"},
				{"at", text, may, "leaders or backups: break only nodes that lead companies, or only others"}, {"seed", count, may, "the seed of the faults; random by default"}, {"for", text, may, "stop after this time; by default, it goes on until it is stopped"}},
			status: http.StatusCreated, answer: message.Monkey{}, codes: faultCodes, handle: (*call).startMonkey},
		{method: "DELETE", path: "/v1/monkey", name: "stopMonkey", scope: full, unkeyed: launcherState, about: "stop the monkey, and wait until it has healed what it broke and compared the owners",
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
		return message.Errorf(message.Unsupported, "this cluster has no launcher, and a monkey needs one to kill and revive nodes; start the cluster with `dmalloc up`")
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
