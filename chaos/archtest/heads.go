package archtest

import (
	"go/ast"
	"go/types"
	"slices"
)

// hiddenStatements finds each statement in the head of an if or a switch whose result no condition reads.
func hiddenStatements(t *Tree) []Finding {
	return t.each(t.Files, func(_ *File, n ast.Node) string {
		head, conditions := headOf(n)
		if head == nil || feeds(head, conditions) {
			return ""
		}
		return "no condition uses the statement before it"
	})
}

// headOf returns the statement in the head of an if or a switch, and the conditions that follow it in all branches.
func headOf(n ast.Node) (head ast.Stmt, conditions []ast.Node) {
	switch n := n.(type) {
	case *ast.IfStmt:
		for branch := n; branch != nil; branch, _ = branch.Else.(*ast.IfStmt) {
			conditions = append(conditions, branch.Cond)
			if branch != n && branch.Init != nil {
				conditions = append(conditions, branch.Init)
			}
		}
		return n.Init, conditions
	case *ast.SwitchStmt:
		if n.Tag != nil {
			conditions = append(conditions, n.Tag)
		}
		for _, clause := range n.Body.List {
			for _, value := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, value)
			}
		}
		return n.Init, conditions
	}
	return nil, nil
}

// feeds reports whether the conditions read a result of each expression that the statement assigns.
func feeds(statement ast.Stmt, conditions []ast.Node) bool {
	read := map[string]bool{}
	for _, condition := range conditions {
		for n := range ast.Preorder(condition) {
			if e, ok := n.(ast.Expr); ok {
				read[types.ExprString(e)] = true
			}
		}
	}
	isRead := func(e ast.Expr) bool { return read[types.ExprString(e)] }
	switch s := statement.(type) {
	case *ast.IncDecStmt:
		return isRead(s.X)
	case *ast.AssignStmt:
		if len(s.Rhs) == 1 {
			return slices.ContainsFunc(s.Lhs, isRead)
		}
		return !slices.ContainsFunc(s.Lhs, func(e ast.Expr) bool { return !isRead(e) })
	}
	return false
}
