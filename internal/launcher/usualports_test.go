package launcher

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
)

// One busy port shifts both ranges, and the user is told the busy port and the new ranges.
func TestUsualPortsMove(t *testing.T) {
	for _, taken := range []int{DefaultPort + 2, DefaultHTTPPort + 1} {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", taken))
		if err == nil { // otherwise another program uses the port, which serves the same purpose
			defer l.Close()
		}
		var told string
		c := Config{Hosts: LocalHosts(), DefaultPorts: true, Notice: func(text string) { told += text }}
		c.usualPorts(3)
		if c.Port <= DefaultPort || c.Port%portStep != 0 || c.HTTP != fmt.Sprintf("127.0.0.1:%d", c.Port+DefaultHTTPPort-DefaultPort) {
			t.Errorf("with %d taken: nodes on %d, HTTP on %s", taken, c.Port, c.HTTP)
		}
		if !strings.Contains(told, "is in use") || !strings.Contains(told, fmt.Sprint(c.Port)) {
			t.Errorf("with %d taken the user is told %q", taken, told)
		}
	}
}

// The usual ports are not applied if ports are configured, or if there are other hosts, whose free ports are unknown.
func TestUsualPortsStay(t *testing.T) {
	for _, c := range []Config{
		{DefaultPorts: false},
		{DefaultPorts: true, Port: 9000},
		{DefaultPorts: true, HTTP: "127.0.0.1:9000"},
		{DefaultPorts: true, Hosts: []Host{{Name: "alpha.invalid", Slots: 1}}},
	} {
		if c.Hosts == nil {
			c.Hosts = LocalHosts()
		}
		c.Notice = func(text string) { t.Errorf("%+v: %s", c, text) }
		port, http := c.Port, c.HTTP
		c.usualPorts(3)
		if c.Port != port || c.HTTP != http {
			t.Errorf("nodes on %d, HTTP on %s; want %d and %s", c.Port, c.HTTP, port, http)
		}
	}
}

// Nodes listen at the address that the hostfile gives for this machine, if other hosts can reach it.
func TestBind(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Skip("this machine has no name")
	}
	cases := map[string]string{"localhost": own, "127.0.0.1": own, "beta": "beta", "me@beta": "beta", "[2001:db8::1]": "2001:db8::1"}
	addresses, _ := net.InterfaceAddrs()
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLoopback() {
			cases[n.IP.String()] = n.IP.String()
		}
	}
	for host, want := range cases {
		if got := (&Config{}).bind(host, false); got != want {
			t.Errorf("a node on %s listens at %s, want %s", host, got, want)
		}
		if got := (&Config{}).bind(host, true); got != "127.0.0.1" {
			t.Errorf("where all hosts are this machine, a node on %s listens at %s", host, got)
		}
	}
}
