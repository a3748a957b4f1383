package main

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
)

// Code with effects sends signals or changes files. There a call can be left out too. But a zeroed path, context or configuration only
// makes a call fail, so only numbers and truth values are zeroed.

var (
	// reporting matches the calls that only log, describe an error, or publish progress.
	reporting = regexp.MustCompile(`\b([lL]og|Gauge)\.\w+$|^(refuse|fmt\.(Errorf|Sprintf)|errors\.New)$`)
	// housekeeping matches the calls that lock or release something, and those at which a test may interrupt.
	housekeeping = regexp.MustCompile(`\.(Lock|Unlock|Close|Stop|step)$|^cancel$`)
)

// onlyReports reports whether the node is such a call, or an if statement that does nothing else.
func (r *rewriter) onlyReports(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		return reporting.MatchString(r.source(n.Fun))
	case *ast.ExprStmt:
		return r.onlyReports(n.X)
	case *ast.BlockStmt:
		return len(n.List) > 0 && !slices.ContainsFunc(n.List, func(s ast.Stmt) bool { return !r.onlyReports(s) })
	case *ast.IfStmt:
		return n.Init == nil && n.Else == nil && r.onlyReports(n.Body)
	}
	return false
}

// decidesAReport reports whether the node is the condition of an if statement that only reports.
func (r *rewriter) decidesAReport(n ast.Node, parents []ast.Node) bool {
	if len(parents) == 0 {
		return false
	}
	s, ok := parents[len(parents)-1].(*ast.IfStmt)
	return ok && s.Cond == n && s.Else == nil && r.onlyReports(s.Body)
}

// call omits a statement that calls a function and uses no result.
func (r *rewriter) call(s ast.Stmt, e ast.Expr, parents []ast.Node) {
	if call, ok := e.(*ast.CallExpr); ok && r.effects && !housekeeping.MatchString(r.source(call.Fun)) {
		r.statement(s, parents)
	}
}

// isQuantity reports whether the expression is a number or a truth value, and not a file's mode.
func (r *rewriter) isQuantity(e ast.Expr) bool {
	t := r.info.Types[e].Type
	basic, ok := t.Underlying().(*types.Basic)
	return ok && basic.Info()&(types.IsNumeric|types.IsBoolean) != 0 && types.Unalias(t).String() != "io/fs.FileMode"
}
