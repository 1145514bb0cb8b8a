// Package doctor checks what a cluster needs from its machine: ports, disk, clock, limits, versions, tools.
//
//	measure.go   measures this machine ───┐
//	the command  queries nodes, hosts ────┼──▶ Facts ──▶ Judge ──▶ Findings: PASS, WARN, FAIL
//
//	DOCTOR1  Judge is pure: equal facts give equal findings, in the same order.
//	DOCTOR2  FAIL means that a cluster will not start here, or cannot meet its guarantees. WARN means that it may be slow,
//	    or that an optional program is missing. Every WARN and FAIL says what to do.
//	DOCTOR3  A nil fact was not requested, and produces no finding.
//	DOCTOR4  Measuring leaves nothing behind. In the data directory it touches only a file of its own.
//
// Next: package health, which assesses the cluster itself.
package doctor
