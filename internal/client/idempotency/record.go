package idempotency

import (
	"context"
	"encoding/json"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// newRecord returns a RECORD for the step that has this label. It is the only request of that step's client ID.
func newRecord(cl *rpc.Client, label string, q message.RecordRequest, data []byte) *message.Message {
	m := message.New(message.RECORD)
	m.Client = cl.Key().StepID(label)
	m.Seq = 1
	m.Low = 1 // the client's oldest unfinished request, so the reply is still needed
	m.Data = data
	message.Set(m, q)
	return m
}

// newRefusal returns the RECORD that stores an error for the step that has this label.
func newRefusal(cl *rpc.Client, label string, err error) *message.Message {
	refusal := message.New(message.RECORD).Fail(err)
	q := message.RecordRequest{Step: message.RecordRefusal, Subject: uint64(refusal.Status)}
	return newRecord(cl, label, q, []byte(refusal.Text))
}

// sendRecord returns the stored answer to a RECORD, which may be a refusal, or nil if a query has found none.
func sendRecord(ctx context.Context, cl *rpc.Client, m *message.Message) (*message.Message, error) {
	a, err := cl.DoNumbered(ctx, rpc.DirectoryCompany, m)
	if err != nil || (a.Status == message.Done && a.RecordReply().Absent) {
		return nil, err
	}
	return a, nil
}

// query returns what is stored for the step that has this label, or nil.
func query(ctx context.Context, cl *rpc.Client, label string) (*message.Message, error) {
	return sendRecord(ctx, cl, newRecord(cl, label, message.RecordRequest{Step: message.RecordQuery}, nil))
}

// RecordTable has the directory store a table's present definition under the key, unless it has stored one before. The data of the
// reply is the stored definition, or empty if the table did not exist.
func RecordTable(ctx context.Context, cl *rpc.Client, name string) (*message.Message, error) {
	return sendRecord(ctx, cl, newRecord(cl, "table "+name, message.RecordRequest{Step: message.RecordTable}, []byte(name)))
}

// Recall returns the result that was stored under a label, if there is one.
//
// found is false with every error, even with a stored refusal. Such a refusal looks the same as a refusal of the query itself,
// such as TooOld, which would not prove that any attempt has finished.
func Recall[T any](ctx context.Context, cl *rpc.Client, label string) (v T, found bool, err error) {
	a, err := query(ctx, cl, label)
	if a == nil {
		return v, false, err
	}
	v, err = decodeRecord[T](a)
	return v, err == nil, err
}

// decodeRecord returns the result or the refusal in a reply to a RECORD.
func decodeRecord[T any](a *message.Message) (v T, err error) {
	if err := a.Err(); err != nil {
		return v, err
	}
	err = json.Unmarshal(a.Data, &v)
	return v, err
}
