package deadpeer

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestDead(t *testing.T) {
	for _, c := range []struct {
		name string
		info unix.TCPInfo
		dead bool
	}{
		{"lost data", unix.TCPInfo{Last_ack_recv: 8000, Last_data_recv: 9000, Last_data_sent: 100, Retransmits: 5, Snd_wnd: 1}, true},
		{"lost data, old kernel", unix.TCPInfo{Last_ack_recv: 8000, Last_data_recv: 9000, Last_data_sent: 1800, Retransmits: 5}, true},
		{"no route", unix.TCPInfo{Last_ack_recv: 8000, Last_data_recv: 9000, Last_data_sent: 9000, Probes: 5, Snd_wnd: 1}, true},
		{"short outage", unix.TCPInfo{Last_ack_recv: 7000, Last_data_recv: 9000, Retransmits: 5, Snd_wnd: 1}, false},
		{"download", unix.TCPInfo{Last_ack_recv: 60000, Last_data_recv: 10, Retransmits: 1, Snd_wnd: 1}, false},
		{"full buffer, probe in flight", unix.TCPInfo{Last_ack_recv: 60000, Last_data_recv: 90000, Last_data_sent: 90000, Probes: 1}, false},
		{"full buffer, retransmission answered", unix.TCPInfo{Last_ack_recv: 20000, Last_data_recv: 90000, Last_data_sent: 20050, Retransmits: 7}, false},
		{"full buffer, retransmission in flight", unix.TCPInfo{Last_ack_recv: 20000, Last_data_recv: 90000, Last_data_sent: 20, Retransmits: 7}, false},
	} {
		if got := dead(&c.info); got != c.dead {
			t.Errorf("%s: dead is %v", c.name, got)
		}
	}
}
