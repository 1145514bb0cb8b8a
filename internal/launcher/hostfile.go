package launcher

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/core/text"
	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// Host is a machine in a hostfile, with the number of nodes that it takes (its slots).
type Host struct {
	Name     string
	Slots    int
	MaxSlots int    // max_slots: added nodes may exceed Slots up to this limit; 0 if not specified
	Zone     string // empty if not specified
}

const (
	localHost   = "localhost"
	maxHostLine = 4096 // bytes
	maxHostName = 253
	maxHosts    = 100_000 // in a hostfile; it bounds what ranges expand to
)

// Local reports whether the host is this machine.
func (h Host) Local() bool { return isLocal(h.Name) }

// LocalHosts returns the default hostfile: this machine, with a slot for every possible node.
func LocalHosts() []Host { return []Host{{Name: localHost, Slots: message.MaxNodes}} }

// ReadHostfile reads a hostfile from a file.
func ReadHostfile(path string) ([]Host, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read the hostfile: %v", err)
	}
	defer f.Close()
	return ParseHostfile(path, f)
}

// hostSlots holds what a hostfile says about one host, on one line or on all of its lines together.
type hostSlots struct {
	slots    int    // the sum over its lines; a line without a count adds one
	explicit bool   // at least one line has a slot count
	maxSlots int    // the smallest max_slots; 0 if not specified
	zone     string // set only for a single line
}

// add merges the slot counts of another line for the same host into s.
func (s *hostSlots) add(entry hostSlots) {
	s.slots = min(s.slots+entry.slots, math.MaxInt32) // capped, so that many lines cannot overflow the sum
	s.explicit = s.explicit || entry.explicit
	if entry.maxSlots > 0 && (s.maxSlots == 0 || entry.maxSlots < s.maxSlots) {
		s.maxSlots = entry.maxSlots
	}
}

// ParseHostfile parses Open MPI's format, with lines "host slots=K max_slots=M". Both counts are optional, and spaces around "="
// are allowed. It also accepts MPICH's "host:K", and Slurm's lists of hosts (expandHosts). A host without counts has one slot, and
// a host with only max_slots has that many. The slots of a repeated host add up. "zone=NAME" gives a host a zone. "#" starts a
// comment. name is used only in errors.
func ParseHostfile(name string, r io.Reader) ([]Host, error) {
	table := hostTable{totals: map[string]*hostSlots{}, index: map[string]int{}, zones: map[string]string{}}
	lines := bufio.NewScanner(text.NewReader(r)) // the reader handles a byte-order mark
	lines.Buffer(nil, maxHostLine+len("\r\n"))   // a longer line fits if its ending is shorter, hence the check below
	lines.Split(scanAnyLine)
	lineNumber := 0
	for lines.Scan() {
		lineNumber++
		if len(lines.Bytes()) > maxHostLine {
			return nil, longHostLine(name, lineNumber)
		}
		if err := table.addLine(lines.Text()); err != nil {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: %v", name, lineNumber, err)
		}
	}

	err := lines.Err()
	if errors.Is(err, bufio.ErrTooLong) {
		return nil, longHostLine(name, lineNumber+1)
	}
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "%s:%d: %v", name, lineNumber+1, err)
	}
	if len(table.hosts) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "%s lists no hosts; add one \"host slots=K\" line per host", name)
	}
	return table.hosts, nil
}

// hostTable collects the hosts of a hostfile.
type hostTable struct {
	hosts   []Host
	totals  map[string]*hostSlots // by lowercase name
	index   map[string]int        // by lowercase name: the position in hosts
	zones   map[string]string     // by machineKey, because a machine may be listed under several names
	entries int                   // the hosts of all lines so far, including repeated ones
}

// addLine adds the hosts of one line.
func (t *hostTable) addLine(line string) error {
	list, entry, err := parseHost(line)
	if err != nil || list == "" {
		return err
	}
	names, err := expandHosts(list, maxHosts-t.entries)
	if err != nil {
		return err
	}

	t.entries += len(names)
	for _, name := range names {
		if err := t.add(name, entry); err != nil {
			return err
		}
	}
	return nil
}

// add adds an entry to the totals of its host, and then updates the host in t.hosts.
func (t *hostTable) add(host string, entry hostSlots) error {
	if err := checkHost(host); err != nil {
		return err
	}
	key := strings.ToLower(host)
	total, seen := t.totals[key]
	if !seen {
		total = &hostSlots{}
		t.totals[key] = total
		t.index[key] = len(t.hosts)
		t.hosts = append(t.hosts, Host{Name: host})
	}
	total.add(entry)
	if total.maxSlots > 0 && total.slots > total.maxSlots {
		return fmt.Errorf("host %s has %d slots, more than its max_slots=%d; raise max_slots or lower slots", host, total.slots, total.maxSlots)
	}

	h := &t.hosts[t.index[key]]
	if entry.zone != "" {
		machine := machineKey(host)
		if earlier := t.zones[machine]; earlier != "" && earlier != entry.zone {
			return fmt.Errorf("host %s is already in zone %s; give each machine one zone", host, earlier)
		}
		t.zones[machine] = entry.zone
		h.Zone = entry.zone
	}
	h.Slots = total.slots
	h.MaxSlots = total.maxSlots
	if !total.explicit && total.maxSlots > 0 { // a host with only max_slots has that many slots
		h.Slots = total.maxSlots
	}
	return nil
}

func longHostLine(name string, line int) error {
	return message.Errorf(message.InvalidArgument, "%s:%d: the line is longer than %s; expected one \"host slots=K\" entry per line", name, line, message.SizeText(maxHostLine))
}

// scanAnyLine is a bufio.SplitFunc for lines that end in "\n", "\r\n" or "\r".
func scanAnyLine(data []byte, atEOF bool) (advance int, token []byte, err error) {
	i := bytes.IndexAny(data, "\r\n")
	if i < 0 {
		if atEOF && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	}

	if data[i] == '\r' {
		isLastByte := i+1 == len(data)
		if isLastByte && !atEOF {
			return 0, nil, nil // ask for more data, because "\n" may follow
		}
		if !isLastByte && data[i+1] == '\n' {
			return i + 2, data[:i], nil
		}
	}
	return i + 1, data[:i], nil
}

// parseHost parses one line. name may be a list of hosts, and is empty if the line has none.
func parseHost(line string) (name string, r hostSlots, err error) {
	line, _, _ = strings.Cut(line, "#")
	words := strings.Fields(strings.ReplaceAll(line, "=", " = ")) // makes each "=" a word of its own
	if len(words) == 0 {
		return "", r, nil
	}

	name, count, counted := cutCount(words[0])
	if name == "" {
		return "", r, fmt.Errorf("invalid host name %s", message.Quote(words[0]))
	}
	r.slots = 1
	if counted {
		r.slots, err = parseCount("slots", count)
		if err != nil {
			return "", r, err
		}
		r.explicit = true
	}

	// Each setting has three words: a key, "=" and a value.
	for rest := words[1:]; len(rest) > 0; rest = rest[3:] {
		key := rest[0]
		hasValue := len(rest) >= 3 && rest[1] == "="
		if key == "zone" {
			if !hasValue || r.zone != "" {
				return "", r, errors.New("zone requires exactly one name, as in zone=east")
			}
			r.zone = rest[2]
			if err := CheckZone(r.zone); err != nil {
				return "", r, err
			}
			continue
		}

		if key != "slots" && key != "max_slots" && key != "max-slots" {
			return "", r, fmt.Errorf("unknown setting %s: expected slots=K, max_slots=M or zone=NAME after the host name", message.Quote(key))
		}
		key = strings.ReplaceAll(key, "-", "_")
		if !hasValue {
			return "", r, fmt.Errorf("%s requires a number, as in %s=4", key, key)
		}
		repeatsSlots := key == "slots" && r.explicit
		repeatsMaxSlots := key == "max_slots" && r.maxSlots > 0
		if repeatsSlots || repeatsMaxSlots {
			return "", r, fmt.Errorf("%s is specified twice", key)
		}

		n, err := parseCount(key, rest[2])
		if err != nil {
			return "", r, err
		}
		if key == "slots" {
			r.slots = n
			r.explicit = true
		} else {
			r.maxSlots = n
		}
	}
	return name, r, nil
}

func parseCount(key, digits string) (int, error) {
	n, err := strconv.ParseUint(digits, 10, 31)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("invalid %s=%s: expected a positive integer", key, message.Quote(digits))
	}
	return int(n), nil
}

// cutCount splits MPICH's "host:K". The colons of an IPv6 address without brackets are not separators.
func cutCount(host string) (name, count string, found bool) {
	i := strings.LastIndexByte(host, ':')
	if i < 0 {
		return host, "", false
	}
	bareIPv6 := strings.Contains(host[:i], ":") && host[i-1] != ']'
	if bareIPv6 {
		return host, "", false
	}
	return host[:i], host[i+1:], true
}

// checkHost rejects names that ssh would interpret as an option, or a shell as syntax.
func checkHost(name string) error {
	bad := func(r rune) bool {
		return !isAlphanumeric(r) && !strings.ContainsRune(".-_@:[]%", r)
	}
	if name == "" || len(name) > maxHostName || strings.HasPrefix(name, "-") || strings.ContainsFunc(name, bad) {
		return fmt.Errorf("invalid host name %s", message.Quote(name))
	}
	return nil
}

// Assign returns the hosts of n nodes, indexed by node ID. It fills the hosts in order, so node 0 is on the first one.
func Assign(hosts []Host, n int) ([]string, error) {
	total := 0
	names := make([]string, 0, max(0, min(n, message.MaxNodes)))
	for _, h := range hosts {
		total = min(total+h.Slots, math.MaxInt32)
		for range h.Slots {
			if len(names) == cap(names) { // the capacity is the number of nodes; total must still count all hosts
				break
			}
			names = append(names, h.Name)
		}
	}

	if n < 1 || n > message.MaxNodes {
		return nil, message.Errorf(message.InvalidArgument, "invalid number of nodes %d: expected 1 to %d", n, message.MaxNodes)
	}
	if len(names) < n {
		return nil, message.Errorf(message.InvalidArgument, "%d nodes were requested, but the hostfile has only %d slots; start fewer nodes or add slots", n, total)
	}
	return names, nil
}

// machineKey returns a key that is equal for all names of this machine, and that ignores case for other hosts.
func machineKey(host string) string {
	if isLocal(host) {
		return localHost
	}
	return strings.ToLower(host)
}

// isLocal reports whether a host is this machine.
func isLocal(host string) bool {
	if host == "" || localhost.Name(host) { // Name and Address report whether their argument belongs to this machine
		return true
	}
	if a, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return localhost.Address(a)
	}
	return isLocalFQDN(host)
}

// localNameTimeout limits the DNS lookup in isLocalFQDN.
const localNameTimeout = 2 * time.Second

// localFQDNs caches the results of isLocalFQDN, so that each name is looked up once.
var localFQDNs sync.Map

// isLocalFQDN reports whether host is this machine's name followed by a domain, and resolves only to this machine's addresses. It
// looks up no other names.
func isLocalFQDN(host string) bool {
	short, _, dotted := strings.Cut(host, ".")
	if !dotted || !localhost.Name(short) || short == localHost {
		return false
	}
	if known, ok := localFQDNs.Load(host); ok {
		return known.(bool)
	}

	ctx, cancel := context.WithTimeout(context.Background(), localNameTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	resolved := err == nil && len(addresses) > 0
	isRemote := func(a netip.Addr) bool { return !localhost.Address(a) }
	own := resolved && !slices.ContainsFunc(addresses, isRemote)
	localFQDNs.Store(host, own)
	return own
}
