package lessons

import (
	"fmt"
	"strconv"
	"strings"

	"dmalloc/docs"
	"dmalloc/internal/core/lesson"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: []repl.Verb{{
			Name:           "lesson",
			NoAbbreviation: true,
			Forms:          []string{"[LESSON]", "next", "back"},
			Run:            run,
			Long:           true,
			Effects:        []repl.Effect{repl.Unprovable},
			Does:           "learn Raft in guided steps on this cluster",
			Each: []string{
				"start a lesson on Raft, or list the lessons",
				"show the next step, and run its commands",
				"stage the previous step again, and show it",
			},
			Brief: "The lessons need a cluster that was started with `./run.sh 5 --learn`. You can type any command between two " +
				"steps. If that changes the cluster, or if you go back, the shell ends all faults and replays the earlier " +
				"steps. Your own allocations stay.",
			More: "The lessons need a cluster that was started with `./run.sh 5 --learn`. You can type any command between two " +
				"steps. To start a lesson, to go back, and to continue after your commands have changed the cluster, the shell " +
				"ends all faults, the monkey and the demo, revives the nodes, removes added nodes, and replays the earlier " +
				"steps. It replaces the lesson's block of 100 bytes, unless you have named it. Your own allocations stay. " +
				"Terms and log indexes keep growing, so they differ after a replay. " +
				"`h lessons 1` shows a whole lesson as text, with its answers.",
			Examples: []string{"lesson", "lesson 1", "lesson next", "lesson back"},
		}},
		HoldNote: holdNote,
		Groups:   map[string][]string{"monitoring": {"lesson"}},
		Values:   map[string]string{"LESSON": "the number of a lesson, as listed by `lesson`"},
	}
}

// progress is where the student of one shell is.
type progress struct {
	lesson  *lesson.Lesson  // nil before the first lesson
	shown   int             // how many of its steps have been completed
	current int             // the number of the step that the student has asked for last; above shown if that did not complete
	scene   string          // the state that those steps have left (see currentScene); "" if it is unknown
	block   *message.Handle // what `_` means in a step; nil if there is none
}

// progressState holds a shell's progress under its only key, "".
type progressState map[string]*progress

// player runs one `lesson` command.
type player struct {
	*progress
	s      *repl.Shell
	c      *repl.Call
	course lesson.Course
}

// run is any form of `lesson`.
func run(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	course, err := lesson.Parse(docs.Lessons)
	if err != nil {
		return repl.Result{}, err
	}
	state := repl.StateOf[progressState](s)
	if state[""] == nil {
		state[""] = &progress{}
	}
	p := &player{progress: state[""], s: s, c: c, course: course}

	if len(c.Args) == 0 {
		return p.list(), nil
	}
	switch word := c.Args[0].Text; word {
	case "next":
		return p.next()
	case "back":
		return p.back()
	default:
		return p.start(word)
	}
}

// holdNote is Feature.HoldNote. The advice in an error about a hold would lead the student off the lesson's path.
func holdNote(s *repl.Shell) string {
	p := repl.StateOf[progressState](s)[""]
	if p == nil || p.lesson == nil || p.shown == len(p.lesson.Steps) {
		return ""
	}
	return fmt.Sprintf("note: to stay in lesson %d, run `lesson next` instead, which takes the next step for you", p.lesson.Number)
}

// list is `lesson`.
func (p *player) list() repl.Result {
	type entry struct {
		Number int    `json:"number"`
		Title  string `json:"title"`
		Steps  int    `json:"steps"`
	}

	var all []entry
	var text strings.Builder
	r := repl.Result{Columns: []string{"number", "title", "steps"}}
	for _, l := range p.course.Lessons {
		all = append(all, entry{l.Number, l.Title, len(l.Steps)})
		r.Rows = append(r.Rows, []string{strconv.Itoa(l.Number), l.Title, strconv.Itoa(len(l.Steps))})
		fmt.Fprintf(&text, "  lesson %d  %s\n", l.Number, l.Title)
	}
	r.Fields = []repl.Field{{"lessons", all}}

	advice := "`lesson 1` starts the first lesson. `lesson next` then takes one step, and `lesson back` returns to the one before."
	if p.lesson == nil && message.CodeOf(p.checkSuitable()) == message.Unsupported {
		advice = "The lessons cannot use this cluster. To take them, " + startAdvice + "."
	}
	if p.lesson != nil {
		advice = fmt.Sprintf("You are at step %d of %d in lesson %d. %s", p.current, len(p.lesson.Steps), p.lesson.Number, p.wayOn())
		r.Fields = append(r.Fields, repl.Field{"lesson", p.lesson.Number}, repl.Field{"step", p.shown})
	}
	r.Text = text.String() + "\n" + p.fold(advice)
	return r
}

// start is `lesson LESSON`.
func (p *player) start(word string) (repl.Result, error) {
	number, err := strconv.Atoi(word)
	if err != nil || number < 1 || number > len(p.course.Lessons) {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"there is no lesson %s: expected a number from 1 to %d, next or back; `lesson` lists the lessons",
			message.Quote(word), len(p.course.Lessons))
	}
	if err := p.checkSuitable(); err != nil {
		return repl.Result{}, err
	}

	p.lesson = &p.course.Lessons[number-1]
	p.goTo(1)
	if err := p.stage(); err != nil {
		return repl.Result{}, err
	}

	setup := format.Map(p.course.Setup, func(c lesson.Command) string { return c.Line })
	p.note("note: the lesson has run `" + strings.Join(setup, "; ") + "`; `_` is the new block")
	return p.play()
}

// next is `lesson next`.
func (p *player) next() (repl.Result, error) {
	if err := p.checkStarted(); err != nil {
		return repl.Result{}, err
	}
	if p.shown == len(p.lesson.Steps) {
		text := p.fold(p.wayOn())
		return repl.Result{Text: text, Fields: p.fields(text)}, nil
	}

	p.goTo(p.shown + 1)
	switch {
	case p.scene == "": // the last attempt was canceled, or has failed
		return p.stageAndPlay()
	case p.lesson.HasTasks() || p.scene == p.currentScene():
		return p.play()
	}
	p.note("note: your commands (or another event) left the lesson's path. " +
		"The lesson is replayed up to this step, so its terms and log indexes will be higher.")
	return p.stageAndPlay()
}

// back is `lesson back`.
func (p *player) back() (repl.Result, error) {
	if err := p.checkStarted(); err != nil {
		return repl.Result{}, err
	}
	p.goTo(max(1, p.current-1))
	tasks := p.tasksToRedo()
	if tasks == "" {
		p.note("note: going back replays the lesson, which raises the terms and log indexes")
		return p.stageAndPlay()
	}

	if err := p.stage(); err != nil {
		return repl.Result{}, err
	}
	text := p.fold(fmt.Sprintf("The shell cannot type into your programs. To see step %d again, %s.", p.current, tasks))
	return repl.Result{Text: text, Fields: p.fields(text)}, nil
}

// goTo makes a step, counted from 1, the next one to play.
func (p *player) goTo(step int) {
	p.current = step
	p.shown = step - 1
}

func (p *player) checkStarted() error {
	if err := p.checkSuitable(); err != nil {
		return err
	}
	if p.lesson == nil {
		return message.Errorf(message.InvalidArgument, "no lesson has been started; run `lesson 1`, or `lesson` to list the lessons")
	}
	return nil
}

func (p *player) stageAndPlay() (repl.Result, error) {
	if err := p.stage(); err != nil {
		return repl.Result{}, err
	}
	return p.play()
}

// wayOn tells the student how to continue.
func (p *player) wayOn() string {
	number := p.lesson.Number
	finished := p.shown == len(p.lesson.Steps)
	switch {
	case finished && number == len(p.course.Lessons):
		return fmt.Sprintf("End of lesson %d, the last one. `lesson` lists them all.", number)
	case finished:
		return fmt.Sprintf("End of lesson %d. `lesson %d` starts the next one.", number, number+1)
	case p.shown < p.current:
		return "`lesson next` tries that step again."
	case p.lesson.Steps[p.shown-1].Question:
		return "Think first. `lesson next` then shows the answer."
	case p.shown == 1:
		return "`lesson next` continues. You can try other commands between the steps."
	}
	return "`lesson next` continues, and `lesson back` returns to the previous step."
}

// fields describes the step that was completed last, for JSON and CSV.
func (p *player) fields(text string) []repl.Field {
	return []repl.Field{
		{"lesson", p.lesson.Number},
		{"title", p.lesson.Title},
		{"step", p.shown},
		{"steps", len(p.lesson.Steps)},
		{"question", p.lesson.Steps[p.shown-1].Question},
		{"text", text},
	}
}
