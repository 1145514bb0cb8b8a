package idempotency

import (
	"context"
	"encoding/json"

	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// newRecord returns a RECORD for the step that has this label. It is the only request of that step's client ID.
func newRecord(c Caller, label string, q message.RecordRequest, data []byte) *message.Message {
	m := message.New(message.RECORD)
	m.Client = c.Key().stepID(label)
	m.Seq = 1
	m.Low = 1 // the client's oldest unfinished request, so the reply is still needed
	m.Data = data
	message.Set(m, q)
	return m
}

// Record sends a RECORD for the step of the request that has this label. variant says what the RECORD does, such as
// message.RecordQuery. If refusal is not nil, Record stores that error instead of data.
//
// It returns the stored answer, which may be a refusal, or nil if a query found none.
func Record(
	ctx context.Context,
	c Caller,
	label string,
	variant uint64,
	data []byte,
	refusal error,
) (*message.Message, error) {
	m := newRecord(c, label, message.RecordRequest{Step: variant}, data)
	if refusal != nil {
		a := m.Fail(refusal)                                                               // converts the error to a code and a text
		q := message.RecordRequest{Step: message.RecordRefusal, Subject: uint64(a.Status)} // the code, with the text in the data
		m = newRecord(c, label, q, []byte(a.Text))
	}

	a, err := c.DoNumbered(ctx, m)
	if err != nil {
		return nil, err
	}
	if a.Status == message.Done && a.RecordReply().Absent {
		return nil, nil
	}
	return a, nil
}

// Recall returns the result that was pinned under a label, if there is one.
//
// found is false with every error, even with a pinned refusal. Such a refusal looks the same as a refusal of the query itself,
// such as TooOld, which would not prove that any attempt has finished.
func Recall[T any](ctx context.Context, c Caller, label string) (v T, found bool, err error) {
	a, err := Record(ctx, c, label, message.RecordQuery, nil, nil)
	if a == nil {
		return v, false, err
	}
	v, err = decodePinned[T](a)
	return v, err == nil, err
}

// decodePinned returns the result or the refusal in a reply to a RECORD.
func decodePinned[T any](a *message.Message) (v T, err error) {
	if err := a.Err(); err != nil {
		return v, err
	}
	err = json.Unmarshal(a.Data, &v)
	return v, err
}

// Pin calls f, and returns the first outcome that f had in any attempt at this request. Without a key it just calls f.
// f must not change anything; see PinResult.
func Pin[T any](ctx context.Context, c Caller, label string, f func() (T, error)) (T, error) {
	v, err := f()
	if c.Key() == nil || !IsFinal(err) { // a temporary error must not become the outcome of all attempts
		return v, err
	}

	data := message.JSON(v)
	if len(data) > message.MaxData {
		return v, message.Errorf(message.InvalidArgument, "the result (%s) is too large to store for an idempotency key", message.SizeText(uint64(len(data))))
	}
	// Store the result, or err if f was refused. The reply has what the first attempt stored.
	a, err := Record(ctx, c, label, message.RecordResult, data, err)
	if err != nil {
		return v, err
	}
	return decodePinned[T](a)
}

// PinResult is [Pin] for the change that a request makes. If its outcome cannot be stored, the change has been made all the same,
// so the error must not say that nothing was changed.
func PinResult[T any](ctx context.Context, c Caller, change func() (T, error)) (T, error) {
	v, changeErr := change()
	if !IsFinal(changeErr) { // nothing is stored, and the error already describes the state of the change
		return v, changeErr
	}

	v, err := Pin(ctx, c, ResultLabel, func() (T, error) { return v, changeErr })
	return v, multistep.Interrupted(err, multistep.OutcomeUnknown)
}

// PinLookup is [Pin] for a lookup in the heap. The directory refuses retries once the company in which f found the result has
// been restored or recovered. f therefore returns that company too, from a directory that was read before the company answered.
// It returns nil for a lookup in a snapshot, which cannot change.
func PinLookup[T any](ctx context.Context, c Caller, label string, f func() (T, *message.Company, error)) (T, error) {
	v, company, err := f()
	if err != nil || company == nil || c.Key() == nil { // there is no company to watch, so Pin is enough
		return Pin(ctx, c, label, func() (T, error) { return v, err })
	}

	q := message.RecordRequest{Step: message.RecordLookup, Subject: uint64(company.ID), Generation: company.Generation}
	a, err := c.DoNumbered(ctx, newRecord(c, label, q, message.JSON(v)))
	if err != nil {
		return v, err
	}
	return decodePinned[T](a)
}
