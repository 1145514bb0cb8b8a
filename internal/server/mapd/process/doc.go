// Package process acts on the processes of this machine for mapd: it names them, warns them, finds and kills the holders of
// locks, and sets the worker's priority.
package process
