// Package secretfile decides whether the permissions of a private key or a token file are strict enough.
package secretfile
