// Package process acts on the processes of this machine for mapd: it names them, warns them, and finds and kills the holders
// of locks.
package process
