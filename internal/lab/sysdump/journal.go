package sysdump

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
)

// A node's journal is its diagnostic log, as opposed to a company's Raft log. Each line is a record of named attributes, in text
// or JSON form. This file keeps an attribute's value only if a list below shows that it cannot contain user data.

// safeAttributes are the log attributes that never hold user data. Numbers must be listed too, because a key can be a number.
var safeAttributes = strings.Fields(`
	time level part repeated omitted unsaid version pid exit_status did_you_mean
	cluster its_cluster node nodes peer member incarnation host address listen http tls caller expires tokens
	company companies_per_owner_set replica owners leader term generation epoch format from to cause change step active case stage
	result took queue commit read_index other for down_for
	table namespace slots job addresses read register registers what session met dropped gone stays
	snapshot scheduled allocations dir file offset doing disk_full
	size bytes new_bytes used_bytes free_bytes total_bytes memory_bytes capacity_bytes largest_free_bytes`)

// safeErrors lists log messages that come from tasks that handle no user data. The error text of such a record is kept in full.
var safeErrors = []string{
	"waiting for peers", "cannot form a cluster", "no reply from a peer address", "cannot start the failure detector",
	"removing a replaced node", "failed to remove a replaced node", "failed to leave a company",
	"failed to plan a placement change", "failed to reconcile a company's membership",
	"failed to rebalance leadership", "failed to take over leadership as the master",
	"cannot reload the certificates; the previous ones stay in use",
}

// safeTargets are the operations whose target is a node, a company, a format, a fault or a table.
var safeTargets = []message.Op{
	message.DIE, message.REVIVE, message.PAUSE, message.RESUME, message.CORRUPT,
	message.NODEREMOVE, message.DISMISS, message.GONE,
	message.MASTER, message.LEADER, message.RECOVER, message.UPGRADE,
	message.FAULT, message.HEAL,
	message.TABLEADD, message.TABLEDROP,
}

// safePath matches the start of a URL path, as far as it names a part of the API. Any other text in a path may be user data.
var safePath = regexp.MustCompile(`^/(read|write|registers|metrics|v1/(` +
	`(nodes|companies)/\d{1,4}/(kill|revive|pause|resume|corrupt|lead|recover)|` +
	`allocations|batch|companies|documents|export|faults|import|jobs|leases|locks|malloc|master|memory|monkey|names|namespaces|nodes|` +
	`pagers|picture|receipts|register-members|registers|snapshot-schedule|snapshots|status|tables|transactions|watch))(/|$)`)

// filterJournal filters a node's log, in either of its formats (SYSDUMP3). It removes a line that it cannot parse.
func filterJournal(data []byte) []byte {
	var b bytes.Buffer
	for line := range strings.Lines(string(data)) {
		filter := filterTextRecord
		if line[0] == '{' {
			filter = filterJSONRecord
		}
		b.WriteString(filter(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return b.Bytes()
}

// textAttribute matches the first name=value of a line. The value may be quoted.
var textAttribute = regexp.MustCompile(`^(\w+)=("(?:[^"\\]|\\.)*"|[^" ]*)(?: |$)`)

// filterTextRecord filters a line of name=value attributes.
func filterTextRecord(line string) string {
	var r record // remembers earlier attributes of the line, which decide what is kept of later ones
	var attributes []string
	for line != "" {
		m := textAttribute.FindStringSubmatch(line)
		if m == nil {
			return removed
		}
		line = line[len(m[0]):]

		name, encoded := m[1], m[2]
		value, err := strconv.Unquote(encoded)
		if err != nil { // it is not quoted
			value = encoded
		}
		if kept := r.filter(name, value); kept != value {
			encoded = strconv.Quote(kept)
		}
		attributes = append(attributes, name+"="+encoded)
	}
	return strings.Join(attributes, " ")
}

// filterJSONRecord filters a line in JSON form. It reads the members one by one, to keep their order.
func filterJSONRecord(line string) string {
	var r record
	var members []string
	d := json.NewDecoder(strings.NewReader(line))
	_, _ = d.Token() // the brace that the caller has seen
	for d.More() {
		token, _ := d.Token() // nil on failure
		name, ok := token.(string)
		var encoded json.RawMessage
		if !ok {
			return removed
		}
		if err := d.Decode(&encoded); err != nil {
			return removed
		}

		var value string
		if err := json.Unmarshal(encoded, &value); err != nil { // not a string
			value = string(encoded)
		}
		if kept := r.filter(name, value); kept != value {
			encoded = message.JSON(kept)
		}
		members = append(members, string(message.JSON(name))+":"+string(encoded))
	}
	return "{" + strings.Join(members, ",") + "}"
}

// record holds the attributes of a log record that decide what is kept of later ones.
type record struct {
	message string
	op      message.Op
}

// filter returns what the archive may contain of an attribute's value.
func (r *record) filter(name, value string) string {
	switch name {
	case "msg":
		r.message = value
		// dmalloc puts no user data in a message, but Dragonboat formats errors and log entries into its own.
		if i := strings.IndexAny(value, `"{`); i >= 0 { // filterError keeps only known phrases, such as "timeout"
			return value[:i] + filterError(value[i:])
		}
		return value
	case "error", "reason", "why", "panic", "says", "text":
		if slices.Contains(safeErrors, r.message) {
			return value
		}
		return filterError(value)
	case "stack":
		return string(filterStacks([]byte(value))) // removes the calls' arguments
	case "request", "message": // "message" names a protocol message, unlike "msg"
		return r.filterRequest(value)
	case "target":
		return r.filterTarget(value)
	}
	if slices.Contains(safeAttributes, name) {
		return value
	}
	return removed
}

// filterRequest keeps the name of an operation or a standard HTTP method. It remembers the operation for filterTarget.
func (r *record) filterRequest(request string) string {
	name, _, _ := strings.Cut(request, " ")
	switch name {
	case "connect", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS":
		return name
	}
	for op := message.NONE + 1; op.Valid(); op++ {
		if op.String() == name {
			r.op = op
			return name
		}
	}
	return removed
}

// filterTarget keeps the target of one of safeTargets. Of any other target, it keeps only the start that safePath matches.
func (r *record) filterTarget(target string) string {
	if !strings.HasPrefix(target, "/") && slices.Contains(safeTargets, r.op) {
		return target
	}
	if start := safePath.FindString(target); start != target {
		return start + removed
	}
	return target
}
