package web

import (
	"context"
	"time"

	"dmalloc/client"
)

// fakeLocks grants every request. client/locks_test.go tests the routes against a cluster.
type fakeLocks struct{}

func (fakeLocks) AcquireLock(_ context.Context, name string, o client.LockOptions) (client.LockInfo, error) {
	return client.LockInfo{Name: name, Token: 1<<53 + 1, Holder: o.Holder, Left: o.TTL, Waited: max(o.Wait, 0)}, nil
}

func (fakeLocks) RenewLock(context.Context, string, uint64, time.Duration) error { return nil }
func (fakeLocks) ReleaseLock(context.Context, string, uint64) error              { return nil }

func (fakeLocks) GetLock(_ context.Context, name string) (client.LockInfo, error) {
	return client.LockInfo{Name: name, Token: 7, Holder: "web-3", Left: time.Second}, nil
}

func (fakeLocks) Locks(context.Context, string, int) ([]client.LockInfo, string, error) {
	return nil, "", nil
}

var goodLockRequests = []goodRequest{
	{"acquireLock", "POST", "/v1/locks/a", `{"ttl":"2s","wait":"5m","holder":"web-3"}`, 200, `{"name":"a","token":"9007199254740993","ms_left":2000,"holder":"web-3","waited_ms":300000}`},
	{"acquireLock", "POST", "/v1/locks/a", "", 200, `{"name":"a",…"holder":"192.0.2.1","waited_ms":0}`},
	{"renewLock", "PUT", "/v1/locks/a", `{"token":7}`, 200, `{"name":"a","token":"7","ms_left":10000}`},
	{"releaseLock", "DELETE", "/v1/locks/a?token=7", "", 204, ""},
	{"getLock", "GET", "/v1/locks/a", "", 200, `{"name":"a","token":"7","ms_left":1000,"holder":"web-3"}`},
	{"listLocks", "GET", "/v1/locks", "", 200, `{"locks":[]}`},
}
