package web

import "dmalloc/message"

// looks says how to find out whether a request was done that would be done twice if it was sent again.
var looks = map[string]string{
	"malloc":         "GET /v1/allocations",
	"compareAndSwap": "GET /v1/memory/{addr}?size=8",
	"fetchAdd":       "GET /v1/memory/{addr}?size=8",
}

// doubted adds to the error of a change how to repeat it, if it may have happened. before is what was in doubt when it began.
// While others use the same node it may say so once too often, which does no harm.
func (c *call) doubted(before uint64, err error) error {
	code := message.CodeOf(err)
	if !c.route.keyed || code != message.Timeout && code != message.Unavailable {
		return err
	}
	hint := "; retry with the same Idempotency-Key, and the request will be applied only once"
	if key, _ := c.key(); key == "" {
		now, look := c.s.cfg.Heap.InDoubt(), looks[c.route.name]
		if look == "" || now == 0 || now == before {
			return err
		}
		hint = "; a retry could apply the request twice, so check with " + look + " first; requests with an Idempotency-Key are safe to retry"
	}
	return &message.Error{Code: code, Text: err.Error() + hint}
}
