// Package text decodes text files as common programs save them. Editors and spreadsheets add a byte order mark (BOM), and Windows
// PowerShell writes UTF-16. This package gives the parsers of scripts, hostfiles, DOT files and JSON bodies UTF-8 without a BOM.
//
//	TEXT1  UTF-8 without a BOM passes through unchanged, even if it is invalid.
//	    Only a text that begins with zero bytes is refused.
//	TEXT2  Text with a BOM is converted to UTF-8. Text that cannot be decoded gives an error that names the encoding,
//	    never a replacement character.
//	TEXT3  A reader returns each line of a pipe as it arrives, even a first line that is shorter than a BOM.
//	    A text without a BOM comes in the pieces of its source, from which the shell forms its groups of lines.
//
// Line endings and spaces are left to the parser of each format.
//
// CheckJSON and UnmarshalJSON report mistakes in JSON with line and column. The caller adds the name of the file.
package text
