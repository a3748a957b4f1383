# Prints the targets of a Makefile that carry a "## sentence", under their "##@ Heading"s.
# With -v only='TARGET…' it prints just those, in that order.
BEGIN { FS = ":.*## "; print "usage: make TARGET [ARGS=…] [P=2]" }
/^##@ / && !only { printf "\n%s\n", substr($0, 5) }
/^[a-z][a-z0-9-]*:.*## / {
	line[$1] = sprintf("  %-16s %s", $1, $2)
	if (!only) print line[$1]
}
END {
	if (!only) exit
	print ""
	n = split(only, names, " ")
	for (i = 1; i <= n; i++) print line[names[i]]
	print "\n`make help-all` lists all targets."
}
