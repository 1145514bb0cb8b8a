// Package movebatch selects and encodes the keys that one step of a slot move takes out of a company. It only reads the company's
// index. Package company locks and removes the keys, and slots.Mover drives the protocol.
package movebatch
