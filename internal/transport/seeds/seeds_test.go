package seeds

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

type conn struct {
	address string
	open    *atomic.Int32
}

func (c *conn) Close() error { c.open.Add(-1); return nil }

func TestFirst(t *testing.T) {
	for _, c := range []struct {
		list, want string
		took       time.Duration
		code       message.Code
	}{
		{list: "up1,up2", want: "up1"},
		{list: "down1, down2 up", want: "up"},
		{list: "silent,up", want: "up", took: headStart},
		{list: "silent1,silent2,silent3,silent4,up", want: "up", took: 800 * time.Millisecond},
		{list: "slow,silent", want: "slow", took: 2 * time.Second},
		{list: "slow,up", want: "up", took: 2 * time.Second}, // slow ignores its context, and is closed
		{list: "locked,up", want: "up"},
		{list: "down", want: "down is down", code: message.Unavailable},
		{list: "silent,down", want: "all 2 addresses failed: (1) silent is down; (2) down is down", took: time.Minute, code: message.Unavailable},
		{list: "down,locked", want: "all 2 addresses failed: (1) down is down; (2) locked refuses", code: message.Forbidden},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			addresses, _ := Split(c.list)
			var open atomic.Int32
			begin := time.Now()
			got, err := First(ctx, addresses, func(ctx context.Context, address string) (*conn, error) {
				switch strings.TrimRight(address, "1234") {
				case "silent":
					<-ctx.Done()
					fallthrough
				case "down":
					return nil, message.Errorf(message.Unavailable, "%s is down", address)
				case "locked":
					return nil, message.Errorf(message.Forbidden, "%s refuses", address)
				case "slow":
					time.Sleep(2 * time.Second)
				}
				open.Add(1)
				return &conn{address, &open}, nil
			})
			text := fmt.Sprint(err)
			if err == nil {
				text = got.address
				_ = got.Close()
			}
			if took := time.Since(begin); text != c.want || took != c.took || message.CodeOf(err) != c.code || open.Load() != 0 {
				t.Errorf("%s: %q (%v) after %v, with %d left open", c.list, text, message.CodeOf(err), took, open.Load())
			}
		})
	}
}

func TestSplit(t *testing.T) {
	if got, err := Split(" a:1, [::1]:2,,a:1\r\n"); err != nil || !slices.Equal(got, []string{"a:1", "[::1]:2"}) {
		t.Errorf("%q, %v", got, err)
	}
	var long strings.Builder
	for i := range message.MaxNodes + 1 {
		fmt.Fprintf(&long, "a:%d,", i)
	}
	for _, list := range []string{"", " , ", long.String()} {
		if _, err := Split(list); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%.20q: %v", list, err)
		}
	}
}

func FuzzSplit(f *testing.F) {
	f.Add("a:1, b:2,a:1")
	f.Fuzz(func(t *testing.T, list string) {
		first, err := Split(list)
		if again, _ := Split(strings.Join(first, ",")); err == nil && !slices.Equal(first, again) {
			t.Errorf("%q became %q", first, again)
		}
	})
}

func TestHedge(t *testing.T) {
	for backends, want := range map[string]message.Code{"up": message.CodeOf(nil), "slow down down": message.CodeOf(nil),
		"down": message.Unavailable, "locked": message.Forbidden, "silent locked down": message.Forbidden} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int32
			_, err := Hedge(t.Context(), 3, func(ctx context.Context) (*conn, error) {
				switch Fields(backends)[dials.Add(1)-1] { // a needless attempt panics
				case "silent":
					time.Sleep(time.Second)
					fallthrough
				case "down":
					return nil, message.Errorf(message.Unavailable, "down")
				case "locked":
					return nil, message.Errorf(message.Forbidden, "refused")
				case "slow":
					time.Sleep(time.Second)
				}
				return &conn{}, ctx.Err()
			})
			if message.CodeOf(err) != want {
				t.Errorf("%s: %v", backends, err)
			}
		})
	}
}
