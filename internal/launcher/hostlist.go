package launcher

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"dmalloc/message"
)

var (
	// listItem matches one item of a list of hosts, and its comma. A comma in brackets belongs to the item.
	listItem = regexp.MustCompile(`^((?:[^,\[\]]|\[[^\[\]]*\])+)(?:,|$)`)
	// numberSet matches brackets that do not hold an IP address.
	numberSet = regexp.MustCompile(`\[([^\]:.]*)\]`)
)

// expandHosts expands a list of hosts as Slurm prints it, such as "login,node[01-04,07]". A plain name is a list too. It fails if
// there are more than room hosts.
func expandHosts(list string, room int) (names []string, err error) {
	for rest := list; rest != ""; {
		item := listItem.FindStringSubmatch(rest)
		if item == nil {
			return nil, fmt.Errorf("invalid host name %s: expected a name, or a list such as node[01-04,07]", message.Quote(list))
		}
		rest = rest[len(item[0]):]

		expanded, err := expandItem(item[1], room-len(names))
		if err != nil {
			return nil, err
		}
		names = append(names, expanded...)
	}
	return names, nil
}

// expandItem expands the sets of numbers in one name. The last set varies fastest.
func expandItem(item string, room int) ([]string, error) {
	if room < 1 {
		return nil, errTooManyHosts
	}

	names := []string{""}
	done := 0 // how much of item the names cover
	for _, at := range numberSet.FindAllStringSubmatchIndex(item, -1) {
		numbers, err := expandNumbers(item[at[2]:at[3]], room/len(names))
		if err != nil {
			return nil, err
		}
		var longer []string
		for _, name := range names {
			for _, number := range numbers {
				longer = append(longer, name+item[done:at[0]]+number)
			}
		}
		if err := checkHost(longer[0]); err != nil { // at once, because long names would multiply
			return nil, err
		}
		names = longer
		done = at[1]
	}

	if err := checkHost(names[0] + item[done:]); err != nil {
		return nil, err
	}
	for i := range names {
		names[i] += item[done:]
	}
	return names, nil
}

// expandNumbers expands a set such as "01-04,07". The numbers of a range have at least as many digits as its first.
func expandNumbers(set string, room int) (numbers []string, err error) {
	for part := range strings.SplitSeq(set, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 32)
		last, lastErr := strconv.ParseUint(to, 10, 32)
		if firstErr != nil || lastErr != nil || first > last || len(from) > maxRangeDigits {
			return nil, fmt.Errorf("invalid range %s in a host name: expected numbers in ascending order, as in node[01-04,07]", message.Quote(part))
		}
		if last-first >= uint64(room-len(numbers)) {
			return nil, errTooManyHosts
		}

		for n := first; n <= last; n++ {
			numbers = append(numbers, fmt.Sprintf("%0*d", len(from), n))
		}
	}
	return numbers, nil
}

// maxRangeDigits limits the padding of a range's numbers with zeros.
const maxRangeDigits = 10

var errTooManyHosts = fmt.Errorf("the hostfile lists more than %d hosts; list only those that are to run nodes", maxHosts)
