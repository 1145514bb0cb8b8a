//go:build long

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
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

// clickOn clicks an element with the mouse, which fails if it is covered or outside the window.
func (b *tab) clickOn(selector string) {
	b.t.Helper()
	b.until(selector+" in view", fmt.Sprintf(`(() => { const x = document.querySelector(%q), r = x?.getBoundingClientRect();
		return Boolean(x?.contains(document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2))) && scrollY === 0; })()`, selector))
	b.do("click "+selector, chromedp.Click(selector))
}

// allowFaults turns the fault switch on, and selects a duration. "" means until healed.
func (b *tab) allowFaults(duration string) {
	b.t.Helper()
	b.do("select the duration", js(fmt.Sprintf(`document.querySelector('[aria-label="fault duration"]').value = %q`, duration)))
	b.do("turn the switch on", js(`document.querySelector('#power[aria-checked="false"]')?.click()`))
}

// pausesOnlyTheReplay clicks Freeze, checks that the cluster still accepts changes, and returns to the live view.
func (b *tab) pausesOnlyTheReplay(l *live, shot string) {
	b.t.Helper()
	b.clickOn("#raft-play")
	b.until("a paused replay", `document.body.classList.contains("past") && document.querySelector("#raft-play").innerText === "Play"`)
	if isHeld(l) {
		b.t.Fatal("Freeze has held the company, want only the replay stopped")
	}
	l.must("m 8")
	b.shoot(shot)
	b.do("return to the live view", js(`[...document.querySelectorAll("button")].find((x) => x.innerText.includes("Back to live")).click()`))
	b.until("the live view", `document.querySelector("#raft-play").innerText === "Freeze"`)
}

func isHeld(l *live) bool { return len(l.must("faults").Faults) > 0 }

// In an ordinary cluster, Freeze is never a fault. A hold from the shell can be stepped, but Kill needs the switch.
func TestBrowserPausesOnlyTheReplay(t *testing.T) {
	l, pages := pageOf(t, "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0])
	b.clickOn("#show-raft")
	b.until("the replicas", `document.querySelector(".logs tbody tr") !== null`)
	b.pausesOnlyTheReplay(l, "pause-ordinary")

	l.must("raft hold 1")
	b.until("a disabled Kill", `document.querySelector('[aria-label="Kill n1"]')?.disabled === true`)
	b.allowFaults("30s")
	b.until("an enabled Kill", `!document.querySelector('[aria-label="Kill n1"]').disabled`)
	b.clickOn("#raft-play")
	b.until("the end of the hold", `document.querySelector("#raft-play").innerText === "Freeze"`)
	b.pausesOnlyTheReplay(l, "pause-ordinary-switch-on")
	b.quiet(false)
}

// "Write a value" keeps its allocation between clicks, during which another client can free it and get its address.
func TestBrowserWritesOnlyToItsOwnAllocation(t *testing.T) {
	l, pages := pageOf(t, "-n", "3", "--companies", "1", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0])
	b.clickOn("#show-raft")
	b.until("the replicas", `document.querySelector(".logs tbody tr") !== null`)
	write := func(outcome string) {
		t.Helper()
		l.must("raft hold 1")
		b.clickOn("#raft-write")
		b.until("a pending write", `document.querySelector("#raft-written").textContent.includes("is pending")`)
		l.must("raft release")
		b.until(outcome, fmt.Sprintf(`document.querySelector("#raft-written").textContent.includes(%q)`, outcome))
		// Otherwise the next click could aim at this hold's button, just before the page hides it.
		b.until("the end of the hold", `document.querySelector("#raft-hold").hidden`)
	}

	write("The write of 1 has succeeded")
	const address = "0x500000001000"
	l.must("f " + address)
	if at := l.must("m 8 as theirs").Address; at != address {
		t.Fatalf("the next allocation is at %s, want the page's address %s", at, address)
	}
	l.must("w theirs 8 precious")

	write("The write of 2 got no confirmation")
	write("The write of 3 has succeeded") // in a new allocation
	if got := string(l.must("r theirs 8").Data); got != "precious" {
		t.Errorf("the other client's block has %q", got)
	}
}

// With --learn, Freeze becomes Hold only while the fault switch is on. The hold ends after its duration, or with its page.
func TestBrowserHoldObeysTheSwitch(t *testing.T) {
	l, pages := pageOf(t, "--learn", "-n", "3", "--memory", "64MiB")
	b := openTab(t)
	b.open(pages[0])
	b.until("node 0 as the leader", raftRow(0)+`[1] === "leader"`)
	b.pausesOnlyTheReplay(l, "pause-learn")

	const said = `document.querySelector("#raft-said").innerText`
	b.allowFaults("5s")
	b.until("the button Hold", `document.querySelector("#raft-play").innerText === "Hold"`)
	b.until("one button named Pause", `[...document.querySelectorAll("button")].filter((x) => x.textContent.includes("Pause")).length === 1`)
	b.clickOn("#raft-play")
	b.until("a hold with a duration", said+`.includes("stand still for")`)
	b.until("the button Release", `document.querySelector("#raft-play").innerText === "Release"`)
	b.shoot("hold")
	b.until("the end of the duration", said+` === "The hold has ended."`)
	if isHeld(l) {
		t.Fatal("the company is still held after the duration, want the hold ended")
	}

	b.allowFaults("")
	b.clickOn("#raft-play")
	b.until("a hold without a duration", said+`.includes("until you click Release")`)
	if !isHeld(l) {
		t.Fatal("Hold has not held the company, although the switch is on")
	}
	b.do("leave the page", chromedp.Navigate("about:blank"))
	until(t, "the hold to end with its page", func() bool { return !isHeld(l) })
}

// A split vote can be staged with the mouse on a small screen, and its replay survives the node that served the page.
func TestBrowserStepsASplitVote(t *testing.T) {
	l, pages := pageOf(t, "--learn", "-n", "5", "--memory", "64MiB")
	l.must("lead 0 2")
	b := openTab(t)
	b.do("a laptop's screen", chromedp.EmulateViewport(1366, 768))
	b.open(pages[3])
	b.until("node 0 as the leader", raftRow(0)+`[1] === "leader"`)
	act := func(selector, said string) {
		t.Helper()
		b.clickOn(selector)
		b.until(said, fmt.Sprintf(`document.querySelector("#raft-said").innerText.includes(%q)`, said))
	}
	deliver := func(from, to int, kind, said string) {
		t.Helper()
		row := fmt.Sprintf(`#raft-pending li[data-from="%d"][data-to="%d"][data-kind=%q] button`, from, to, kind)
		b.until("the message "+row, fmt.Sprintf(`(document.querySelector(%[1]q)?.scrollIntoView({block: "nearest"}), document.querySelector(%[1]q) !== null)`, row))
		act(row, fmt.Sprintf("n%d %s", to, said))
	}
	b.allowFaults("")
	act("#raft-play", "timers stand still")
	act(`[aria-label="Kill n0"]`, "n0 is dead")
	for _, candidate := range []int{1, 4} {
		act(fmt.Sprintf(`[aria-label="Time out n%d"]`, candidate), fmt.Sprintf("n%d times out", candidate))
		deliver(candidate, 2, "prevote", "grants")
		deliver(2, candidate, "prevote_reply", "has 2 of the 3")
		deliver(candidate, 3, "prevote", "grants")
		deliver(3, candidate, "prevote_reply", "has 3 pre-votes")
	}
	deliver(1, 2, "vote", "moves to term")
	deliver(4, 3, "vote", "moves to term")
	deliver(1, 3, "vote", "refuses, because it has voted for n4")
	const votes = `[...document.querySelectorAll(".logs tbody tr")].slice(1).map((r) => r.cells[3].innerText).join() === "n1,n1,n4,n4"`
	b.until("two votes for each candidate", votes)
	deliver(2, 1, "vote_reply", "has 2 of the 3 votes")
	b.until("the counts of the votes", `[1, 4].map((n) => document.querySelector('[data-replica="' + n + '"] .more').textContent).join() === "2 of 3 votes,1 of 3 votes"`)
	b.shoot("split-vote")
	if !eval[bool](b, `["#raft-play", "#raft-stage", "#raft-hold", "#raft-logs"].every((x) => document.querySelector(x).getBoundingClientRect().bottom <= innerHeight)`) {
		t.Error("the controls, the nodes and the logs do not fit the window together")
	}

	l.must("raft release; revive 0")
	b.until("a leader", `[...document.querySelectorAll(".logs td.role")].filter((c) => c.innerText === "leader").length === 1`)
	l.must("kill 3")
	b.until("another node's page", fmt.Sprintf("location.href !== %q && %s", pages[3], isLive))
	const note = `[...document.querySelectorAll("#raft-notes li")].findLast((x) => x.innerText.includes("n3 votes for n4"))`
	b.until("the vote from before the move", note+" !== undefined")
	b.do("rewind", js(note+".firstChild.click()"))
	b.until("the candidates again", `document.body.classList.contains("past") && `+raftRow(1)+`[1] === "candidate" && `+raftRow(4)+`[1] === "candidate"`)
	b.shoot("split-vote-replayed")
	b.quiet(true)
}
