// Package status has the HTTP routes for the cluster's health and its live view (the picture).
//
// The picture is the state that the dashboard draws, and a viewer is a client that streams it. There are two views: "cluster"
// shows the whole cluster even during an injected partition, and "node" shows only what this node can reach.
//
// The routes use the framework of package web. A handler made by web.Handle has two functions: the first validates the request
// with a web.Decoder, which keeps the first error, and the second calls the node's client, a Heap. Vars has the values of the
// path's placeholders, in order.
package status
