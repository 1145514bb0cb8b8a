package repl

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"dmalloc/repl/internal/stub"
)

func overviewLines(width int) []string {
	return strings.Split(overview(width, func(title string) string { return title }), "\n")
}

// The first screen of an 80x24 terminal, less the pager's prompt, has the hint and every form of the basic commands.
func TestFirstScreenOfHelp(t *testing.T) {
	lines := overviewLines(80)
	screen := strings.Join(lines[:23], "\n")
	for _, want := range []string{"New here?", "`h COMMAND`", "\nw ADDRESS FILE [SIZE] ", "\nd net ", "\nkill all --power "} {
		if !strings.Contains(screen, want) {
			t.Errorf("the first screen lacks %q:\n%s", want, screen)
		}
	}
	for _, name := range strings.Fields("h t m f w r d kill revive") {
		for _, row := range matching(name)[0].allRows() {
			if !slices.ContainsFunc(lines[:23], func(l string) bool { return strings.HasPrefix(l, row[0]+"  ") && strings.HasSuffix(l, row[1]) }) || row[1] == "" {
				t.Errorf("the first screen has no single line for %q:\n%s", row, screen)
			}
		}
	}
}

// The overview names every command and subcommand. It and the pages lose no words in a narrow terminal.
func TestOverview(t *testing.T) {
	lines := overviewLines(0)
	for _, line := range lines {
		if len(line) > 80 && !strings.Contains(line, "  also: ") {
			t.Errorf("this summary needs two lines at 80 columns: %s", line)
		}
	}
	words := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for _, width := range []int{60, 80} {
		narrow := overviewLines(width)
		if words(strings.Join(narrow, " ")) != words(strings.Join(lines, " ")) {
			t.Errorf("the overview has other words at %d columns", width)
		}
		for _, line := range narrow {
			if len([]rune(line)) > width {
				t.Errorf("wider than %d columns: %s", width, line)
			}
		}
	}
	for _, v := range verbs() {
		own := slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return !strings.HasPrefix(l, v.Name+" ") })
		if len(own) == 0 {
			t.Errorf("the overview lacks %s", v.Name)
		}
		for _, sub := range v.subcommandNames() {
			if v.Each != nil && !slices.Contains(strings.Fields(strings.ReplaceAll(strings.Join(own, " "), ",", "")), sub) {
				t.Errorf("the overview lacks %s %s", v.Name, sub)
			}
		}
		if page := v.page(); words(fold(page, 60)) != words(page) {
			t.Errorf("folded, the help of %s reads\n%s", v.Name, fold(page, 60))
		}
	}
	for _, usage := range []string{"kv get TABLE KEY ", "alias WORD = LINE "} {
		if !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, usage) }) {
			t.Errorf("the overview has no line for %s", usage)
		}
	}
}

func TestTopicsAreConsistent(t *testing.T) {
	inGroups, seen := map[string]int{}, map[string]bool{}
	for _, x := range allTopics() {
		for _, m := range x.members() {
			if x.summary().Kind == "group" {
				inGroups[m.Name]++
			}
			for _, sub := range m.featured {
				if !slices.Contains(m.subcommandNames(), sub) {
					t.Errorf("%s features `%s %s`, which does not exist", x.name, m.Name, sub)
				}
			}
		}
		if _, err := os.Stat("../docs/" + x.page); err != nil {
			t.Errorf("%s: %v", x.name, err)
		}
		for _, name := range x.names() {
			if seen[name] {
				t.Errorf("two topics are named %s", name)
			}
			seen[name] = true
			if got := helpJSON(t, name); got.Topic.Name != x.name || len(got.Commands) == 0 {
				t.Errorf("`h %s` answers %+v", name, got)
			}
		}
	}
	for _, v := range verbs() {
		if inGroups[v.Name] != 1 {
			t.Errorf("%s is in %d groups, want 1", v.Name, inGroups[v.Name])
		}
	}
}

type helpReply struct {
	OK       bool
	Topic    topicSummary
	Commands []struct {
		Name, Group     string
		Usage, Examples []string
	}
}

func helpJSON(t *testing.T, subject string) (reply helpReply) {
	t.Helper()
	_, out, _ := runOn(t, stub.New(), Options{Output: "json", In: strings.NewReader("h " + subject)})
	if err := json.Unmarshal([]byte(out), &reply); err != nil || !reply.OK {
		t.Errorf("h %s: %v: %s", subject, err, out)
	}
	return reply
}

// Everything that completion offers has help, and the help of a subcommand has only its own forms and examples.
func TestEverySubjectHasHelp(t *testing.T) {
	for _, subject := range helpSubjects() {
		reply := helpJSON(t, subject)
		if !strings.Contains(subject, " ") || findTopic(subject, groups) != nil {
			continue
		}
		if len(reply.Commands) != 1 || len(reply.Commands[0].Usage) == 0 {
			t.Fatalf("`h %s` answers %+v", subject, reply)
		}
		for _, line := range slices.Concat(reply.Commands[0].Usage, reply.Commands[0].Examples) {
			if !strings.HasPrefix(line+" ", subject+" ") {
				t.Errorf("`h %s` shows %q", subject, line)
			}
		}
	}
}

func TestHelpLookup(t *testing.T) {
	for _, tt := range []struct{ in, out, says string }{
		{"h kv put accounts alice", "kv put TABLE JSON\n", ""},
		{"h dis full", "disk full ID", ""},
		{"h write _ 5", "w ADDRESS SIZE DATA\n", ""},
		{"h job sum", "job JOB INPUT", ""},
		{"h FAULT INJECTION", "\npartition GROUPS ", ""},
		{"h company", "A company is a shard", ""},
		{"h term", "GENERATION:NUMBER", ""},
		{"h version", "GENERATION:NUMBER", ""},
		{"h generation", "GENERATION:NUMBER", ""},
		{"h compan", "companies\n\n", ""},
		{"h lease", "A lease is a node's", ""},
		{"h monkey", "`h chaos testing`", ""},
		{"h topics", "transactions", ""},
		{"alias block = m 4k\nh block", "block is an alias", ""},
		{"h stat", "", "could be stats, status"},
		{"h kv putt", "", "did you mean `kv put`?"},
		{"h snap restor", "", "did you mean `snap restore`?"},
		{"h kv x", "", `kv has no subcommand "x"; expected one of tables, put, get`},
		{"h put", "", "did you mean `h kv put`?"},
		{"h restore", "", "did you mean `h snap restore`?"},
		{"h ping", "", "did you mean `h status`?"},
		{"h transacions", "", "did you mean `h transactions`?"},
		{"h all", "\nSHELL\n", ""},
		{"h", "\nSHELL\n", ""},
		{"h vote", "A candidate becomes", ""},
		{"h Followers", "\nh heartbeat ", ""},
		{"h fsync", "\nh disk ", ""},
		{"h double free", "\nh allocator ", ""},
		{"h figure 8", "\nlesson 7 ", ""},
		{"h figure", "\nlesson 7 ", ""},
		{"h split vote", "\nlesson 6 ", ""},
		{"h hearbeat", "", "did you mean `h heartbeat`?"},
		{"h canddiate", "", "did you mean `h candidate`?"},
		{"h xyzzy plugh", "", "no help for \"xyzzy plugh\"; `h` lists"},
		{`h ""`, "", "no help for"},
	} {
		_, out, said := runOn(t, stub.New(), Options{In: strings.NewReader(tt.in)})
		if !strings.Contains(out, tt.out) || !strings.Contains(said, tt.says) || (tt.says == "") != (said == "") {
			t.Errorf("%s: printed %q and said %q; want %q and %q", tt.in, out, said, tt.out, tt.says)
		}
	}
}

func TestHelpKnowsLearnersWords(t *testing.T) {
	for word := range strings.SplitSeq("vote,voting,pre-vote,heartbeat,candidate,follower,learner,split brain,append,entry,index,WAL,compaction,"+
		"failover,crash,linearizable,consensus,fragmentation,coalescing,hole,leak,alignment,pointer,best fit,overflow,chunk", ",") {
		helpJSON(t, word)
	}
}

func TestInteractiveHelpIsOneScreen(t *testing.T) {
	text := firstScreen(80, strings.ToUpper)
	if strings.Count(text, "\n") > 22 {
		t.Errorf("this does not fit between two prompts:\n%s", text)
	}
	if !strings.Contains(text, "Raft, try `lesson`") {
		t.Errorf("the first screen does not mention the lessons:\n%s", text)
	}

	p := startShell(t, os.DevNull, "NO_COLOR=1", "PAGER=cat >/dev/null") // it would swallow the text
	p.expect("dmalloc n0> ")
	p.send("h\r")
	for _, start := range strings.Fields("BASIC h t m f w r d kill revive `h TOPICS") {
		p.expect(`\n` + start + " ")
	}
	p.expect(`keys\r\n[^\n]*dmalloc n0> `)
}

func TestHelpDescribesAWordAsItsCommandUsesIt(t *testing.T) {
	for name, meaning := range map[string]string{
		"resume": "every node that the command applies to",
		"lead":   "every company that the node owns",
		"raft":   "every pending message",
	} {
		page := matching(name)[0].page()
		if want := "  all: " + meaning + "\n"; !strings.Contains(page, want) {
			t.Errorf("`h %s` prints\n%s\nwant the line %q", name, page, want)
		}
	}
}
