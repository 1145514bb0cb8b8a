package spool

import (
	"context"
	"os"
	"path/filepath"
	"sync"
)

const (
	// pattern matches the names of the temporary files.
	pattern = "dmalloc-spool-*"
	// budgetMemory is how much all files of a Budget keep in memory together.
	budgetMemory = 8 << 20
)

// Budget bounds the space of many files, which may be written concurrently.
type Budget struct {
	dir   string
	limit func(used int64) int64

	mu     sync.Mutex // guards the fields below
	used   int64      // on disk
	memory int        // bytes that the files keep in memory
}

// NewBudget returns a budget for files in dir, and removes those that a crash has left there. limit returns how many bytes the files
// may take in total. It is called before each write, with what they take now, so it can follow the free space.
func NewBudget(dir string, limit func(used int64) int64) *Budget {
	entries, _ := os.ReadDir(dir) // if the directory cannot be used, creating the first file will report that
	for _, e := range entries {
		if leftover, _ := filepath.Match(pattern, e.Name()); leftover {
			// A failure wastes no space. A file is unlinked before its first write, so one that still has a name is empty.
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	return &Budget{dir: dir, limit: limit}
}

type budgetKey struct{}

// WithBudget returns a context whose work must charge its files to b.
func WithBudget(ctx context.Context, b *Budget) context.Context {
	return context.WithValue(ctx, budgetKey{}, b)
}

// Account tracks the share of a Budget that the files of one task use. A nil Account is unlimited, and its files are in os.TempDir.
type Account struct {
	budget *Budget
	used   int64 // on disk; the budget's mutex guards it
}

// NewAccount returns an account with the budget of a context, or nil if it has none.
func NewAccount(ctx context.Context) *Account {
	if b, _ := ctx.Value(budgetKey{}).(*Budget); b != nil {
		return &Account{budget: b}
	}
	return nil
}

// FullError refuses a write that would exceed a Budget.
type FullError struct {
	Limit int64
	Busy  bool // it would fit if the other accounts were empty
}

func (e *FullError) Error() string { return "the temporary files exceed their budget" }

// Check returns the error that writing n more bytes would have now. It reserves nothing. An amount that a File can keep in memory
// always passes.
func (a *Account) Check(n int64) error {
	if a == nil || n <= fileMemory {
		return nil
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	return a.checkLocked(n)
}

func (a *Account) checkLocked(n int64) error {
	limit := max(a.budget.limit(a.budget.used), 0) // a negative limit means that there is no space
	if a.budget.used+n > limit {
		return &FullError{Limit: limit, Busy: a.used+n <= limit}
	}
	return nil
}

// take charges n bytes of disk space, or returns a *FullError.
func (a *Account) take(n int64) error {
	if a == nil {
		return nil
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := a.checkLocked(n); err != nil {
		return err
	}
	a.used += n
	b.used += n
	return nil
}

// takeMemory charges n bytes of memory, and reports whether the budget had them.
func (a *Account) takeMemory(n int) bool {
	if a == nil {
		return true
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.memory+n > budgetMemory {
		return false
	}
	b.memory += n
	return true
}

func (a *Account) release(disk int64, memory int) {
	if a == nil {
		return
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	a.used -= disk
	b.used -= disk
	b.memory -= memory
}

func (a *Account) dir() string {
	if a == nil {
		return os.TempDir()
	}
	return a.budget.dir
}
