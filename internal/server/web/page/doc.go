// Package page has the HTTP routes for the dashboard, the browser library /client.js and its example /list.
package page
