package console

import (
	"net/url"
	"slices"
	"strings"
)

// tableOrder is the order of a table's rows. The URL has it as sort=COLUMN, or as sort=-COLUMN for the highest value first.
// The server sorts, because a page may have only a part of the rows.
type tableOrder struct {
	Column     string
	Descending bool

	path  string     // the path of links to another order; empty for that of the request
	query url.Values // the parameters that a link to another order keeps
}

// readOrder returns the order that the URL asks for. It must be by one of the columns, and is by the first one by default.
func (v *pageRequest) readOrder(columns ...string) (tableOrder, error) {
	o := tableOrder{query: v.r.URL.Query()}
	o.Column, o.Descending = strings.CutPrefix(o.query.Get("sort"), "-")
	if o.Column == "" {
		o.Column = columns[0]
	}
	if !slices.Contains(columns, o.Column) {
		return o, inputError("this table can be sorted only by " + strings.Join(columns, ", "))
	}
	for _, name := range []string{"sort", "from", "skip"} {
		o.query.Del(name)
	}
	return o, nil
}

// String returns the order as the URL has it.
func (o tableOrder) String() string {
	if o.Descending {
		return "-" + o.Column
	}
	return o.Column
}

// columnHeading is the heading of a column by which a table can be sorted.
type columnHeading struct {
	Title, Link string
	Number      bool
	Sorted      string // the value of aria-sort; empty if the table is sorted by another column
}

// Text returns the heading of a column with names.
func (o tableOrder) Text(column, title string) columnHeading { return o.heading(column, title, false) }

// Number returns the heading of a column with numbers. Its first click puts the highest number first.
func (o tableOrder) Number(column, title string) columnHeading { return o.heading(column, title, true) }

func (o tableOrder) heading(column, title string, number bool) columnHeading {
	h, next := columnHeading{Title: title, Number: number}, tableOrder{Column: column, Descending: number}
	if column == o.Column {
		h.Sorted, next.Descending = "ascending", !o.Descending
		if o.Descending {
			h.Sorted = "descending"
		}
	}
	h.Link = strings.TrimSuffix(o.path+"?sort="+next.String()+"&"+o.query.Encode(), "&")
	return h
}

// sortRows sorts rows with a comparison for the order's column. Equal rows keep their order.
func sortRows[R any](o tableOrder, rows []R, compare func(a, b R) int) {
	slices.SortStableFunc(rows, func(a, b R) int {
		if o.Descending {
			return compare(b, a)
		}
		return compare(a, b)
	})
}

// pageOf returns the size rows that follow the first skip rows, and the value of skip for the next page, or 0 if there is none.
func pageOf[R any](rows []R, skip, size int) (page []R, next int) {
	skip = min(max(skip, 0), len(rows))
	if len(rows)-skip > size {
		return rows[skip : skip+size], skip + size
	}
	return rows[skip:], 0
}

// firstOf returns the rows that fit on a page, and how many more there are.
func firstOf[R any](rows []R, size int) (shown []R, more int) {
	return rows[:min(len(rows), size)], max(0, len(rows)-size)
}

// keepMatches removes the rows whose text does not contain what the user searches for, in any case.
func keepMatches[R any](rows []R, find string, textOf func(R) string) []R {
	find = strings.ToLower(find)
	return slices.DeleteFunc(rows, func(row R) bool { return !strings.Contains(strings.ToLower(textOf(row)), find) })
}
