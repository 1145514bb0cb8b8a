// Package scope finds the transaction or snapshot that a context carries. Package client and the packages below it share it,
// so that all of them follow one rule:
//
//	SCOPE1  A call whose context carries a transaction or a snapshot either takes part in it, or fails and does nothing.
//
// Refusing is the default: the functions that send messages call Refuse. A method that takes part does its own reads with the
// context that Without returns. If a context carries several scopes, the innermost one counts.
package scope
