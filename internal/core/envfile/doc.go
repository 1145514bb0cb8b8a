// Package envfile parses files of NAME=value lines. It follows systemd's EnvironmentFile, so that one file can serve as both
// a unit's environment and a node's configuration.
//
//	ENVFILE1  A line whose first character other than white space is # or ; is a comment.
//	ENVFILE2  A value may be enclosed in single or double quotes, and may then span lines. Outside single quotes, a
//	    backslash at the end of a line continues the value. Variables are not expanded.
//	ENVFILE3  Byte-order marks, UTF-16, all three line endings, and spaces around names and values do not change the result.
//	ENVFILE4  An error never repeats a value, which may be a secret.
package envfile
