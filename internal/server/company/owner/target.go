package owner

import (
	"strconv"
	"strings"

	"dmalloc/message"
)

// target returns the logical Raft address of a node. The address survives a change of ports, but not the loss of the node's disk.
func target(cluster string, n message.NodeID, incarnation uint64) string {
	return string(appendTarget(nil, cluster, n, incarnation))
}

// appendTarget appends a target to b. It avoids an allocation for each incoming batch, whose source is compared with a target.
func appendTarget(b []byte, cluster string, n message.NodeID, incarnation uint64) []byte {
	b = append(b, 'c')
	b = append(b, cluster...)
	b = append(b, "-n"...)
	b = strconv.AppendUint(b, uint64(n), 10)
	b = append(b, "-i"...)
	return strconv.AppendUint(b, incarnation, 10)
}

// parseTarget is the inverse of target. It returns the node and its incarnation.
func parseTarget(cluster, s string) (message.NodeID, uint64, bool) {
	rest, ok := strings.CutPrefix(s, "c"+cluster+"-n")
	if !ok {
		return 0, 0, false
	}
	id, inc, ok := strings.Cut(rest, "-i")
	if !ok {
		return 0, 0, false
	}

	node, nodeErr := strconv.ParseUint(id, 10, 32)
	incarnation, incarnationErr := strconv.ParseUint(inc, 10, 64)
	if nodeErr != nil || incarnationErr != nil || node >= message.MaxNodes {
		return 0, 0, false
	}
	if target(cluster, message.NodeID(node), incarnation) != s { // for example, a number has leading zeros
		return 0, 0, false
	}
	return message.NodeID(node), incarnation, true
}
