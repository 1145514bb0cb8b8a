// Package rafttrace turns what Dragonboat sends, receives and saves into the events of package trace. It only observes: it does
// not change a message, and predicts nothing.
//
// Package owner calls a Tracer from its transport, its log and its state machines. Every method returns at once while the recorder
// is off.
package rafttrace
