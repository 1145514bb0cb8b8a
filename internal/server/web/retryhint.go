package web

import "dmalloc/message"

// withRetryHint adds to the error of a change how to repeat it, if it may have happened. before is what was in doubt when it began.
// While others use the same node it may say so once too often, which does no harm.
func (c *call) withRetryHint(before uint64, err error) error {
	code := message.CodeOf(err)
	if !c.route.keyed || code != message.Timeout && code != message.Unavailable {
		return err
	}
	hint := "; retry with the same Idempotency-Key, and the request will be applied only once"
	if key, _ := c.idempotencyKey(); key == "" {
		now, check := c.s.cfg.Heap.InDoubt(), c.route.checkWith
		if check == "" || now == 0 || now == before {
			return err
		}
		hint = "; a retry could apply the request twice, so check with " + check + " first; requests with an Idempotency-Key are safe to retry"
	}
	return &message.Error{Code: code, Text: err.Error() + hint}
}
