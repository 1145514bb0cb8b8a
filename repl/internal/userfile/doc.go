// Package userfile reads and writes the files that a user names in a command. Its errors are InvalidArgument errors that
// name the file, and a file that it replaces is either complete or unchanged (REPL5).
package userfile
