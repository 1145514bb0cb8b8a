package web

import (
	"net/http"
	"strconv"

	"dmalloc/client"
)

func recoveryRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/companies/{id}/recover", name: "recover", scope: full, unkeyed: recovery, about: "rebuild a company from its surviving replicas after it has permanently lost a majority of its owners. Unless yes is true, the request is rejected with a message that describes what may be lost",
			body:   []field{{"yes", flag, may, "accept the possible data loss"}},
			status: http.StatusOK, answer: client.Recovery{}, codes: faultCodes, patience: maxTimeout, handle: (*call).recover},
	}
}

// recover has a company begin anew, if the body says yes.
func (c *call) recover() error {
	id, err := c.company()
	if err != nil {
		return err
	}
	yes, err := c.saidYes()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	r, err := c.s.cfg.Heap.Recover(ctx, id, yes)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, r)
}

// saidYes reads the body, which may be empty.
func (c *call) saidYes() (bool, error) {
	if c.r.ContentLength == 0 {
		return false, nil
	}
	got, release, err := c.members()
	if err != nil {
		return false, err
	}
	defer release()
	v := got["yes"]
	if v == nil {
		return false, nil
	}
	yes, err := strconv.ParseBool(string(v))
	if err != nil || string(v) != strconv.FormatBool(yes) {
		return false, c.route.body[0].wrong(v)
	}
	return yes, nil
}
