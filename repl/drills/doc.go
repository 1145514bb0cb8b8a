// Package drills has the shell commands that test the cluster under random faults and compare its replicas: drill, monkey and
// verify.
package drills
