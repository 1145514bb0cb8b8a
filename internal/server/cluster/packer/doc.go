// Package packer is a node's part in packing, the filling of companies on the same hosts one after another. It tells clients
// how much space a company has left, so that they move on in time. It also measures the load of the companies that the node leads,
// and has the directory put another company to use when one leader limits throughput.
//
// It does nothing in a cluster that is not packed, and reads the processors' times only while a company is busy.
//
// Next: package packing, which makes the decisions.
package packer
