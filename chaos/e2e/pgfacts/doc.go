// Package pgfacts compares what the product's source says about PostgreSQL with every supported version: its queries, and
// the names of parameters, catalogs, columns, functions, wait events, options and messages in its strings.
//
// What holds on only some versions must be listed in testdata/differences.txt, with how the code copes. A name that no
// version knows is taken for one of Regent's own. With -v, the test prints every fact.
package pgfacts
