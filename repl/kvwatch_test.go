package repl

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// WatchTable delivers one event of each kind, and then waits. The watch on the table dropped ends with an error instead.
func (*fakeTables) WatchTable(ctx context.Context, table string, _ client.WatchOptions) iter.Seq2[client.TableEvent, error] {
	return func(yield func(client.TableEvent, error) bool) {
		if table == "none" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "table none does not exist"))
			return
		}
		for _, e := range []client.TableEvent{
			{Kind: client.WatchReset},
			{Kind: client.WatchPut, Row: client.TableRow{Key: "=a\x1b", Value: json.RawMessage(`"x"`), Version: 7, Type: 1, Size: 2, LeftMS: 30_000}},
			{Kind: client.WatchReady},
			{Kind: client.WatchExpire, Row: client.TableRow{Key: "b", Version: 7}},
			{Kind: client.WatchRemove, Row: client.TableRow{Key: "c", Version: 8}},
			{Kind: client.WatchState, Silence: 3 * time.Second},
			{Kind: client.WatchState},
			{Kind: client.WatchReset},
			{Kind: client.WatchReady},
		} {
			if !yield(e, nil) {
				return
			}
		}
		if table == "dropped" {
			yield(client.TableEvent{}, message.Errorf(message.Missing, "the table was dropped"))
			return
		}
		<-ctx.Done()
		yield(client.TableEvent{}, ctx.Err())
	}
}
