// Package backoff computes the delays of an exponential backoff. A caller declares its bounds once, and keeps either the last delay
// or the number of failures:
//
//	var retryBackoff = backoff.Exponential{First: time.Millisecond, Max: time.Second}
//
//	for delay := retryBackoff.First; !try(); delay = retryBackoff.Next(delay) {
//		time.Sleep(delay)
//	}
//
// The package is pure: the caller waits, and adds jitter if it needs any.
package backoff
