// Package caller lets a context say on whose behalf a request is made. A node serves all its HTTP callers through one client, and a
// pager's handlers use the same client as the rest of their program. Code that makes a request wait for another program, as for a
// lock or a pager, needs to tell these callers apart, so that the waiters cannot crowd out each other or the work that they wait for.
//
// A pager is a user's program that supplies or validates documents. A node sends it pager calls, each of which has an ID, called its
// handle. The function of that program that answers a call is its handler.
package caller
