# The cluster's passwords. `regent init` copies them into the hosts' archives.
{}
