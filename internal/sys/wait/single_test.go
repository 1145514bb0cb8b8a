package wait

import "testing"

func TestSingleTaskDropsTasksWhileOneRuns(t *testing.T) {
	var spawned []func()
	spawn := func(f func()) bool {
		spawned = append(spawned, f)
		return true
	}

	var s SingleTask
	runs := 0
	for round := range 2 {
		s.Start(spawn, func() { runs++ })
		s.Start(spawn, func() { t.Error("a task ran that was started during another, want it dropped") })
		if len(spawned) != round+1 || !s.Running() {
			t.Fatalf("round %d: %d tasks spawned and Running() = %v, want %d and true", round, len(spawned), s.Running(), round+1)
		}

		spawned[round]()
		if runs != round+1 || s.Running() {
			t.Fatalf("round %d: %d tasks ran and Running() = %v, want %d and false", round, runs, s.Running(), round+1)
		}
	}
}

func TestSingleTaskIsIdleAfterSpawnRefuses(t *testing.T) {
	var s SingleTask
	refuse := func(func()) bool { return false }
	s.Start(refuse, func() { t.Error("a refused task ran, want it dropped") })
	if s.Running() {
		t.Error("Running() = true after spawn refused, want false")
	}
}
