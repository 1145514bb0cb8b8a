// Package features registers the shell's features with package repl. A program that runs a shell imports it for that effect.
package features
