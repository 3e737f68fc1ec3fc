package service

import (
	"cmp"
	"context"
	"strings"

	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// ListRequest selects one page of a list.
type ListRequest struct {
	Prefix      string            `param:"prefix"`
	After       string            `param:"after"`
	PageSize    int               `param:"page_size"`
	Consistency locks.Consistency `param:"consistency"`
}

// queryPage returns one page of a list of resources. If the caller's API key is limited to some prefixes, the page is
// assembled from one query for each range of names that the key may see.
func (s *Service) queryPage(ctx context.Context, call *Call, in *ListRequest, query lease.Query) (
	page lease.QueryResult, p *apierr.Problem) {
	spans, p := call.VisibleNameRanges(in.Prefix)
	if p != nil {
		return page, p
	}
	err := s.read(ctx, call, func(run locks.QueryFunc) (err error) {
		page, err = assemblePage(ctx, call, in, run, query, spans)
		return err
	})
	if err != nil {
		return page, s.ErrToProblem(ctx, call, err)
	}
	return page, nil
}

func assemblePage(ctx context.Context, call *Call, in *ListRequest, run locks.QueryFunc, query lease.Query,
	spans []keys.NameRange) (lease.QueryResult, error) {
	var page lease.QueryResult
	limit := cmp.Or(in.PageSize, lease.DefaultListLimit)
	bytesLeft := lease.MaxPageBytes
	for _, span := range spans {
		query.Type = lease.QueryList
		query.StartAfter = in.After
		query.PageSize = limit - len(page.Resources)
		if !restrictQueryToRange(&query, span) {
			continue
		}
		if len(page.Resources) == limit || bytesLeft < 0 {
			page.NextPageCursor = page.Resources[len(page.Resources)-1].Name // later ranges may contain more names
			break
		}
		result, info, err := run(ctx, query, in.Consistency)
		if err != nil {
			return lease.QueryResult{}, err
		}
		call.recordRead(info, in.Consistency)
		if result.Code != lease.OK {
			return lease.QueryResult{}, &apierr.Problem{Code: result.Code}
		}
		page.LastToken = max(page.LastToken, result.LastToken)
		for i := range result.Resources {
			if r := &result.Resources[i]; !span.Exact || r.Name == span.Prefix {
				page.Resources = append(page.Resources, *r)
				bytesLeft -= r.Size()
			}
		}
		if result.NextPageCursor != "" && !span.Exact {
			page.NextPageCursor = result.NextPageCursor
			break
		}
	}
	return page, nil
}

// restrictQueryToRange limits query to a range of names. It returns false if the whole range precedes query.StartAfter.
func restrictQueryToRange(query *lease.Query, span keys.NameRange) bool {
	query.Prefix = span.Prefix
	if span.Exact {
		query.PageSize = 1
	}
	if query.StartAfter < span.Prefix {
		query.StartAfter = "" // the whole range follows the cursor
		return true
	}
	return !span.Exact && strings.HasPrefix(query.StartAfter, span.Prefix)
}
