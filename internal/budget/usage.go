package budget

// Usage describes how much of a limited resource each caller uses.
type Usage struct {
	Name     string
	Limit    int
	ByCaller map[Caller]int
}

// Usage returns the current usage of the budget.
func (b *Budget) Usage() Usage {
	return Usage{Name: b.name, Limit: b.limit, ByCaller: b.UsedByCaller()}
}
