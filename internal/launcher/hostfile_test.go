package launcher

import (
	"os"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestParseHostfile(t *testing.T) {
	for in, want := range map[string][]Host{
		"localhost slots=100":                         {{"localhost", 100, 0, ""}},
		"a\nb\n":                                      {{"a", 1, 0, ""}, {"b", 1, 0, ""}},
		"a slots=2\nb slots=3 max_slots=4":            {{"a", 2, 0, ""}, {"b", 3, 4, ""}},
		"# all\n\n  a   slots = 2 # two\r\n\tb":       {{"a", 2, 0, ""}, {"b", 1, 0, ""}},
		"a slots=2\nb\na slots=3":                     {{"a", 5, 0, ""}, {"b", 1, 0, ""}},
		"a\na\na":                                     {{"a", 3, 0, ""}},
		"a max_slots=2 slots= 2":                      {{"a", 2, 2, ""}},
		"a max-slots=2":                               {{"a", 2, 2, ""}},
		"a max_slots=4\na":                            {{"a", 4, 4, ""}},
		"a slots=2\na max_slots=4":                    {{"a", 3, 4, ""}},
		"a:4\na:4\nb:1 max_slots=2":                   {{"a", 8, 0, ""}, {"b", 1, 2, ""}},
		"[fd00::1]:4\nfd00::2 slots=2\nfd00::4":       {{"[fd00::1]", 4, 0, ""}, {"fd00::2", 2, 0, ""}, {"fd00::4", 1, 0, ""}},
		"\ufeffa slots=2\r\nb\u00a0slots=3\u00a0\r\n": {{"a", 2, 0, ""}, {"b", 3, 0, ""}},
		"Beta\nbeta slots=2":                          {{"Beta", 3, 0, ""}},
		"a\rb":                                        {{"a", 1, 0, ""}, {"b", 1, 0, ""}},
		"a\r\n\r\nb":                                  {{"a", 1, 0, ""}, {"b", 1, 0, ""}},
		"\xff\xfea\x00:\x004\x00\n\x00b\x00":          {{"a", 4, 0, ""}, {"b", 1, 0, ""}},
		"user@10.0.0.1 slots =4":                      {{"user@10.0.0.1", 4, 0, ""}},
		"a slots=2147483647\na slots=2147483647\na":   {{"a", 1<<31 - 1, 0, ""}},
	} {
		if got, err := ParseHostfile("hosts", strings.NewReader(in)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %v, %v; want %v", in, got, err, want)
		}
	}
}

func TestSlurmHostLists(t *testing.T) {
	for list, want := range map[string]string{
		"node[01-04]":            "node01 node02 node03 node04",
		"n[8-10,12]":             "n8 n9 n10 n12",
		"n[098-100].example":     "n098.example n099.example n100.example",
		"r[1-2]n[1,3]":           "r1n1 r1n3 r2n1 r2n3",
		"login,gpu[1-2],me@n[7]": "login gpu1 gpu2 me@n7",
		"10.0.0.[1-2]":           "10.0.0.1 10.0.0.2",
	} {
		for _, settings := range []string{" slots=2 zone=east", ":2 zone=east"} {
			var hosts []Host
			for name := range strings.FieldsSeq(want) {
				hosts = append(hosts, Host{Name: name, Slots: 2, Zone: "east"})
			}
			if got, err := ParseHostfile("hosts", strings.NewReader(list+settings)); err != nil || !slices.Equal(got, hosts) {
				t.Errorf("%s%s: %v, %v; want %v", list, settings, got, err, hosts)
			}
		}
	}
}

func TestParseHostfileRefuses(t *testing.T) {
	for in, words := range map[string][]string{
		"":                               {"hosts lists no hosts"},
		"# nothing\n":                    {"hosts lists no hosts"},
		"a slots=0":                      {"hosts:1:", `"0"`},
		"a\nb slots=-1":                  {"hosts:2:", `"-1"`},
		"a slots=x":                      {"hosts:1:", `"x"`},
		"a slots=99999999999":            {"hosts:1:", "positive integer"},
		"a slots":                        {"hosts:1:", "slots=4"},
		"a slots=":                       {"hosts:1:", "slots=4"},
		"a slots=1 slots=2":              {"hosts:1:", "twice"},
		"a max_slots=1 max-slots=1":      {"hosts:1:", "twice"},
		"a slot=1":                       {"hosts:1:", `"slot"`},
		"a:4 slots=4":                    {"hosts:1:", "twice"},
		"a:":                             {"hosts:1:", "slots"},
		"a\rb:x":                         {"hosts:2:", `"x"`},
		"\xff\xfe\x00\x00a\x00\x00\x00":  {"hosts:1:", "UTF-32"},
		"a 4":                            {"hosts:1:", `"4"`},
		"=":                              {"hosts:1:", `"="`},
		"a slots=3 max_slots=2":          {"hosts:1:", "3 slots", "max_slots=2"},
		"a max_slots=2\na\na":            {"hosts:3:", "3 slots", "max_slots=2"},
		"n[4-1]":                         {"hosts:1:", `"4-1"`, "ascending"},
		"n[a-c]":                         {"hosts:1:", `"a-c"`},
		"n[]":                            {"hosts:1:", "node[01-04,07]"},
		"n[1-3":                          {"hosts:1:", "node[01-04,07]"},
		"a,,b":                           {"hosts:1:"},
		"a,-b":                           {"hosts:1:", `"-b"`},
		":4":                             {"hosts:1:", `":4"`},
		"n[0-4294967295]":                {"hosts:1:", "more than 100000 hosts"},
		"n[1-999][1-999]":                {"hosts:1:", "more than 100000 hosts"},
		"n[1-100000]\na":                 {"hosts:2:", "more than 100000 hosts"},
		"-oProxyCommand=x":               {"hosts:1:"},
		"a;reboot":                       {"hosts:1:", `"a;reboot"`},
		"$(reboot)":                      {"hosts:1:"},
		strings.Repeat("a", 300):         {"hosts:1:"},
		"a\n" + strings.Repeat(" ", 1e4): {"hosts:2:"},
	} {
		got, err := ParseHostfile("hosts", strings.NewReader(in))
		if err == nil {
			t.Errorf("%q was taken as %v", in, got)
			continue
		}
		wantError(t, err, message.InvalidArgument, words...)
	}
	_, err := ReadHostfile("/nonexistent/hosts")
	wantError(t, err, message.InvalidArgument, "/nonexistent/hosts")
}

func TestAssign(t *testing.T) {
	hosts := []Host{{"a", 2, 0, ""}, {"b", 1, 0, ""}, {"c", 3, 0, ""}}
	if got, err := Assign(hosts, 5); err != nil || !slices.Equal(got, []string{"a", "a", "b", "c", "c"}) {
		t.Errorf("%v, %v", got, err)
	}
	_, err := Assign(hosts, 7)
	wantError(t, err, message.InvalidArgument, "7 nodes", "6 slots")
	for _, n := range []int{0, -1, message.MaxNodes + 1, 1 << 40} {
		_, err := Assign(LocalHosts(), n)
		wantError(t, err, message.InvalidArgument, "1 to 1024")
	}
}

func TestIsLocal(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]bool{"": true, own: true, "me@" + own: false, "localhost": true, "127.0.0.1": true, "::1": true, "[::1]": true, "127.9.9.9": true,
		"alpha.example": false, "192.0.2.1": false, "localhost.example": false} {
		if isLocal(host) != want {
			t.Errorf("isLocal(%q) = %v", host, !want)
		}
	}
}

// ssh does not accept brackets around an address.
func TestLogin(t *testing.T) {
	for host, want := range map[string]string{"alpha": "alpha", "me@alpha": "me@alpha", "[fd00::1]": "fd00::1", "me@[fd00::1]": "me@fd00::1", "fd00::1": "fd00::1"} {
		if got := login(host); got != want {
			t.Errorf("%s is reached as %s, want %s", host, got, want)
		}
	}
}

func FuzzParseHostfile(f *testing.F) {
	for _, s := range []string{"localhost slots=100", "a slots = 2 # two\nb max_slots=4", "a\na\n", "=", "a slots=0", "a,n[08-11,3]x[1-2]:2", "a:4\r[::1]:2", "\xff\xfea\x00"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		hosts, err := ParseHostfile("hosts", strings.NewReader(s))
		if err != nil {
			wantError(t, err, message.InvalidArgument)
			return
		}
		seen := map[string]bool{}
		for _, h := range hosts {
			if h.Slots < 1 || seen[h.Name] || checkHost(h.Name) != nil || h.Name == "" {
				t.Fatalf("%q gave %v", s, hosts)
			}
			seen[h.Name] = true
		}
		if names, err := Assign(hosts, 1); err != nil || names[0] != hosts[0].Name {
			t.Fatalf("node 0 is on %v (%v); want the first of %v", names, err, hosts)
		}
	})
}
