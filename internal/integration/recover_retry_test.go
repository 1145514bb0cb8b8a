package integration_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// wordsIn allocates until each company has a word.
func wordsIn(ctx context.Context, t *testing.T, h *client.Conn, companies ...message.CompanyID) map[message.CompanyID]message.Addr {
	words := map[message.CompanyID]message.Addr{}
	for _, c := range companies {
		for words[c] == 0 {
			a := ok(h.Malloc(ctx, 1<<16))(t).Address
			home, _ := a.Company()
			words[home] = a
		}
		ok(h.FetchAdd(ctx, words[c], 0))(t) // a restarted replica may not know that its last entry was committed
	}
	return words
}

func incrementOf(a, b message.Addr) client.Transaction {
	return client.Transaction{Do: []client.TxChange{{Kind: client.TxAdd, Address: a, Delta: 1}, {Kind: client.TxAdd, Address: b, Delta: 1}}}
}

// Company 3 loses its part of a committed transaction, and the other company keeps its part. A retry cannot tell from their replies
// what has happened, so it is refused.
func TestKeyedTransactionAcrossARecovery(t *testing.T) {
	slow.Thorough(t)
	for name, x := range map[string]struct {
		other message.CompanyID
		timed bool
	}{
		"the home, without an age":      {5, false},
		"a participant, without an age": {1, false},
		"a participant, with an age":    {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				h, writer := c.Dial(0), c.Dial(0)
				words := wordsIn(ctx, t, h, 3, x.other)
				send := func(key byte, age time.Duration) error {
					keyed := writer.IdempotentAttempt(message.ClientID{key}, client.Attempt{Timed: x.timed, Age: age})
					_, _, err := keyed.Transact(ctx, incrementOf(words[3], words[x.other]))
					return err
				}
				time.Sleep(time.Second)
				c.Kill(2) // company 3 is owned by nodes 2, 3 and 4
				ok(h.Decided(ctx))(t)
				first := time.Now()
				check(t, send(1, 0))
				time.Sleep(time.Second)
				c.Kill(3, 4)
				c.Restart(2)
				c.Wait("the recovery", func() bool {
					_, err := h.Recover(ctx, 3, true)
					return err == nil
				})
				for range 2 {
					if err := send(1, time.Since(first)); message.CodeOf(err) != message.TooOld {
						t.Errorf("the retry returned %v, want too_old", err)
					}
				}
				if got := ok(h.FetchAdd(ctx, words[x.other], 0))(t); got != 1 {
					t.Errorf("the transaction was applied %d times in company %s", got, x.other)
				}
				check(t, send(2, 0)) // a new request and its retry are not affected
				check(t, send(2, time.Millisecond))
				if got := ok(h.FetchAdd(ctx, words[3], 0))(t); got != 1 {
					t.Errorf("a new transaction was applied %d times", got)
				}
			})
		})
	}
}

func TestKeyedTransactionWithoutTheDirectory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
		h := c.Dial(3)
		words := wordsIn(t.Context(), t, h, 3, 4)
		c.Kill(0, 1, 2)
		time.Sleep(5 * time.Second)
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _, err := h.Idempotent(message.ClientID{1}).Transact(ctx, incrementOf(words[3], words[4]))
			cancel()
			check(t, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if got := ok(h.FetchAdd(ctx, words[4], 0))(t); got != 1 {
			t.Errorf("the transaction was applied %d times", got)
		}
		if _, err := h.Decided(ctx); err == nil {
			t.Error("the directory still has a majority")
		}
	})
}
