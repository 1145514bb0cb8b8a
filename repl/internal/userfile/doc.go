// Package userfile reads and writes the files that a user names in a command. Its errors are InvalidArgument errors that
// name the file. Save is the only way in which a command writes such a file.
//
//	USERFILE1  A regular file is either complete or unchanged (REPL5). No partial file remains, even if the process is killed.
//	USERFILE2  A read-only file is never replaced, not even by root.
//	USERFILE3  A stream that the process has inherited, such as /dev/stdout, is written to. The file behind it is never replaced.
//	USERFILE4  A new file with stored data is accessible only to its owner, whatever the umask.
//
// The package does not know the shell's console. Shell.SaveFile keeps a file on standard output apart from the results.
package userfile
