package raft

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// maxStreams limits the streams of a node. Each one polls all owners of its company.
const maxStreams = 8

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: []web.Route{watchRoute(), stepRoute()},
		TypeNames: map[string]string{
			"raft.frame":      "RaftFrame",
			"raft.event":      "RaftEvent",
			"raft.logs":       "RaftLogs",
			"raft.replica":    "RaftReplica",
			"raftlog.Entry":   "RaftEntry",
			"raftlog.Message": "RaftMessage",
			"stepping.Step":   "RaftStep",
			"raft.stepResult": "StepRaftResult",
		},
	}
}

func watchRoute() web.Route {
	return web.Route{
		Method: "GET",
		Path:   "/v1/raft/watch",
		Name:   "watchRaft",
		About: "watch the Raft messages and logs of one company as server-sent events. " +
			"The owners record their events while the stream is open. If timeout is set, the stream ends after that time",
		Scope: web.ScopeFull,
		Role:  message.Admin,
		Query: []web.Param{
			{Name: "company", About: "the company's id; 0 is the directory, and the default is 1"},
			web.ViewParam,
		},
		Status:      http.StatusOK,
		ContentType: web.EventStream,
		Events:      &web.StreamSchema{Name: "RaftStreamEvent", Payloads: map[string]any{"frame": frame{}}},
		Codes:       []message.Code{message.Busy},
		Timeout:     web.MaxStreamTimeout,
		Unlimited:   true,
		MaxStreams:  maxStreams,
		Handler:     web.HandleRaw(watchRaft),
	}
}

// watchRaft streams frames until the caller disconnects, its timeout expires, or the server stops.
func watchRaft(c *web.Call) error {
	h, _, err := c.View()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(c.R.Context())
	defer cancel()
	defer context.AfterFunc(c.Stopping(), cancel)()
	if c.Query.Get("timeout") != "" {
		defer time.AfterFunc(c.Timeout, cancel).Stop()
	}

	askCtx, cancelAsk := context.WithTimeout(ctx, askTimeout)
	d, _ := h.Directory(askCtx) // on failure, Directory returns the node's cached copy, which is good enough here
	cancelAsk()
	company, err := companyOf(c, d)
	if err != nil {
		return err
	}

	if c.R.Method == http.MethodHead {
		c.W.Header().Set("Content-Type", web.EventStream)
		c.W.WriteHeader(http.StatusOK)
		return nil
	}

	if !c.BecomeStream() {
		return message.Errorf(message.Busy, "this node has reached its limit of %d Raft streams; close one, or try another node", maxStreams)
	}
	s, err := c.StartEvents(nil)
	if err != nil {
		return err
	}
	defer s.End()
	return follow(ctx, h, company, d.Settings.ElectionTimeout(), func(f frame) error {
		return s.Send([]byte("event: frame\ndata: "), message.JSON(f), []byte("\n\n"))
	})
}

// companyOf returns the company that the query names, which must exist in d.
func companyOf(c *web.Call, d *message.Directory) (message.CompanyID, error) {
	text := cmp.Or(c.Query.Get("company"), "1")
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id >= uint64(len(d.Companies)) {
		return 0, message.Errorf(message.InvalidArgument,
			"company %s does not exist; company IDs range from 0 to %d", message.Quote(text), len(d.Companies)-1)
	}
	return message.CompanyID(id), nil
}
