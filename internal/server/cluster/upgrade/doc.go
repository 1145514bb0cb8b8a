// Package upgrade raises the cluster's data format, and keeps the cluster within it meanwhile.
//
//	 stored by an              a node's first start              every member supports the latest format
//	older release ──────────────────────────────▶ previous ──────────────────────────────────────────▶ latest
//	                      (raise.go)               format       or has been dead for --replace-after
//	                                                                         (upgrade.go)
//
// A cluster serves requests in two formats only: the latest, and during a rolling upgrade that of the previous release.
//
//	UPGRADE1  While its directory shows a format before the previous one, a node neither logs a request nor sends one to a company,
//	    except for the raise itself. It records its start only afterward.
//	UPGRADE2  No operation is logged before the cluster has the format that its Spec names (gate.go).
//	UPGRADE3  The format does not rise above the previous one while a member that answers lacks the new one.
//	UPGRADE4  A node that lacks the cluster's format can neither join nor start.
//
// These checks run before the log, and not when an entry is applied, because the previous release applies the same log and must reach
// the same state. docs/design/formats.md has the whole design.
//
// Next: package directory, which stores the format.
package upgrade
