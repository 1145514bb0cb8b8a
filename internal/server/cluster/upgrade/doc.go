// Package upgrade ensures that every member of a cluster runs a program that supports the cluster's data format. It refuses:
//
//   - a request that the current format does not have, because an older program could not apply it (format.go);
//   - a node that joins or starts with a program that is too old (upgrade.go);
//   - an upgrade of the format while a member is unreachable or runs such a program (upgrade.go).
//
// These checks run before the log, and not when an entry is applied, because released programs apply the same log and must reach the
// same state.
//
// A check that must ask other nodes runs in one of the node's query slots. docs/design/formats.md lists the formats.
// Next: package directory, which stores the format.
package upgrade
