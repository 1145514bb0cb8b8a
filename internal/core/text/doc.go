// Package text reads text as people's programs save it. Editors and spreadsheets put a byte-order mark before it, and
// Windows PowerShell writes UTF-16. This package gives readers of scripts, hostfiles, DOT files and JSON bodies UTF-8 without a mark.
//
//	TEXT1  UTF-8 without a mark comes out byte for byte, whether it is valid or not.
//	TEXT2  Marked text comes out as if it had been saved as UTF-8. A text that cannot be decoded gives an error
//	    that names the encoding, never a replacement character.
//	TEXT3  A reader waits for no more bytes than it needs to tell a mark, so that each line of a pipe can be answered as it comes.
//
// Line ends and blanks are left alone: what they mean is for the reader of each format to say.
//
// CheckJSON and UnmarshalJSON report mistakes in JSON with line and column. The caller adds the name of the file.
package text
