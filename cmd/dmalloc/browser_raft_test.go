//go:build long

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// raftRow is an expression for the cells of a node's row in the Raft panel's table of logs.
func raftRow(node int) string {
	return fmt.Sprintf(`[...document.querySelectorAll(".logs tbody tr")[%d].cells].map((c) => c.innerText)`, node)
}

// With --learn, the page shows heartbeats, a write, an election and the two views of a partition, and can rewind them.
func TestBrowserShowsRaft(t *testing.T) {
	l, pages := pageOf(t, "--learn", "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0])
	b.until("node 0 as the leader", raftRow(0)+`[1] === "leader"`)
	b.until("a heartbeat and two timers", `document.querySelector(".message.heartbeat") !== null && document.querySelectorAll(".timer:not([visibility])").length === 2`)
	l.must("m 100")
	b.until("the commit", `document.querySelector("#raft-notes").innerText.includes("n0 commits entry")`)

	l.must("partition 0|1,2")
	b.until("an election", `/n[12] votes for n[12]/.test(document.querySelector("#raft-notes").innerText) && `+
		fmt.Sprintf(`[%s[1], %s[1]].includes("leader") && %s[1] !== "leader"`, raftRow(1), raftRow(2), raftRow(0)))
	b.until("the whole cluster", `document.querySelector("#health").innerText.includes("degraded") && document.querySelector("#partial").hidden`)

	b.do("rewind", js(`[...document.querySelectorAll("#raft-notes li")].find((x) => x.innerText.includes("n0 commits entry")).firstChild.click()`))
	b.until("node 0 as the leader again", `document.body.classList.contains("past") && `+raftRow(0)+`[1] === "leader"`)
	b.click("Back to live")

	b.do("switch the view", js(`{ const view = document.querySelector("#view"); view.value = "node"; view.dispatchEvent(new Event("change")); }`))
	b.until("node 0's view", `document.querySelector("#partial").innerText.startsWith("only the view of node 0") && `+raftRow(1)+`[1] === "unreachable"`)
	b.mu.Lock() // node 0 cannot list the tables while it is cut off
	b.console = slices.DeleteFunc(b.console, func(line string) bool {
		return strings.HasSuffix(line, "/v1/tables") || strings.HasSuffix(line, "/v1/namespaces")
	})
	b.mu.Unlock()
	b.quiet(false)
}
