// Package page has the HTTP routes for the dashboard, the browser library /client.js and its example /list.
//
// The dashboard is the HTML, CSS and JavaScript in this directory. It has no cluster logic: it draws the events of /v1/picture/watch
// and /v1/raft/watch, and injects and heals faults through the public routes. Other pages use documents through the library, whose
// source is in ../client. It fails over to the nodes that GET /v1/origins lists.
package page
