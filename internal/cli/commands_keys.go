package cli

import "github.com/estorajed/estorajed/internal/node/config"

// everydayCommands returns the rows of the commands that the help shows first.
func everydayCommands() []command {
	const codes = "The exit code is 4 if there is no such key, 5 if a condition does not hold, and 6 if the outcome of a write is unknown."
	escaped := config.Flag{Name: "escaped", Description: "keys are percent-encoded, as in a URL; %00 is a zero byte"}
	ttl := config.Flag{Name: "ttl", Placeholder: "TIME", DefaultHelp: "the rule of its prefix", Description: "how long the key lives, such as 30m or 7d, or never"}
	ifMatch := config.Flag{Name: "if-match", Placeholder: "ETAG", Description: "only if the key has this version; * is any version"}
	return withTarget(nodeFlags(), []command{
		{
			name: "get", args: "KEY [FILE]", run: get, example: "get photos/cat.png cat.png",
			summary: "print a key's value, or write it to a file",
			details: "It writes nothing until the whole value has arrived and matches its checksum. " + codes,
			flags:   []config.Flag{ifMatch, escaped},
		},
		{
			name: "put", args: "KEY [FILE]", run: put, example: "put photos/cat.png cat.png -ttl 30d",
			summary: "store a file, or standard input, as a key's value",
			details: "It replaces a value that exists. The node checks the value's checksum. " +
				"'estorajed put -into FOLDER FILE...' stores files under their names. " + codes,
			flags: []config.Flag{
				{Name: "into", Placeholder: "FOLDER", Description: "all arguments are files; store each in this folder of keys, under its name"},
				ttl,
				{Name: "type", Placeholder: "TYPE", DefaultHelp: "by the key's extension", Description: "the media type, such as text/plain"},
				{Name: "if-absent", Description: "only if the key has no value"},
				ifMatch,
				{Name: "json", Description: "print the new version's ETag as JSON"},
				escaped,
			},
		},
		{
			name: "ls", args: "[PREFIX]", run: ls, example: "ls -l photos/",
			summary: "list keys, like the files of a folder",
			details: "A key with unprintable characters is shown in quotes, with backslash escapes.",
			flags: []config.Flag{
				{Name: "l", Description: "also show size, time, deadline and type"},
				{Name: "r", Description: "show all keys, instead of folding them at the next slash"},
			},
		},
		{
			name: "stat", args: "KEY", run: stat, example: "stat photos/cat.png",
			summary: "show a key's size, type, version, times and checksum",
			details: "The exit code is 4 if there is no such key.",
			flags:   []config.Flag{{Name: "json", Description: "print JSON"}, escaped},
		},
		{
			name: "cp", args: "FROM TO", run: cp, example: "cp builds/42.zip builds/latest.zip -overwrite",
			summary: "copy a key to a new key",
			details: "The copy has the same type, but not the same TTL. " + codes,
			flags: []config.Flag{
				{Name: "overwrite", Description: "replace TO if it exists"},
				{Name: "if-match", Placeholder: "ETAG", Description: "replace TO only if it has this version"},
				ttl,
				{Name: "type", Placeholder: "TYPE", DefaultHelp: "that of FROM", Description: "the media type, such as text/plain"},
				escaped,
			},
		},
		{
			name: "rm", args: "KEY...", run: rm, example: "rm photos/cat.png",
			summary: "delete exactly these keys",
			details: "For all keys of a folder, use 'estorajed delete'. " + codes,
			flags:   []config.Flag{{Name: "f", Description: "a key that does not exist is no error"}, ifMatch, escaped},
		},
	})
}
