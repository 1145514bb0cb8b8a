package commit

import (
	"errors"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// Redirects is the error of a commit that companies refused because keys have moved. It has their replies, by ascending company.
type Redirects []*message.Message

func (r Redirects) Error() string { return r[0].Text }

func (r Redirects) Unwrap() error { return r[0].Err() }

// refusalOf returns the error of company c's reply to its part of a transaction.
func refusalOf(c message.CompanyID, a *message.Message) error {
	if slots.IsRedirect(a) {
		a.Company = c // kv.Store.Reroute finds the refused items by this field
		return Redirects{a}
	}
	return a.Err()
}

// RedirectsOf returns the redirects that err consists of, or nil.
func RedirectsOf(err error) Redirects {
	if err == nil {
		return nil // the common case; r below would be allocated on the heap
	}
	var r Redirects
	errors.As(err, &r)
	return r
}

// combine combines the errors of a transaction's companies, which are in ascending order of company. It returns redirects
// only if nothing else failed. The result does not depend on which reply came first, so a retry under an idempotency key takes
// the same path.
func combine(errs []error) error {
	var all Redirects
	for _, err := range errs {
		r := RedirectsOf(err)
		if err != nil && r == nil {
			return err
		}
		all = append(all, r...)
	}
	if all == nil {
		return nil
	}
	return all
}
