package clienttest

import (
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sidelock/sidelock/api"
)

// handleListValues responds with all matching values in a single page.
func (s *Sidecar) handleListValues(w http.ResponseWriter, r *http.Request) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	list := &api.ValueList{Values: []api.Value{}}
	for _, name := range slices.Sorted(maps.Keys(s.cluster.values)) {
		if strings.HasPrefix(name, r.FormValue("prefix")) {
			list.Values = append(list.Values, *s.cluster.values[name])
		}
	}
	writeJSON(w, http.StatusOK, list)
}

// handleGetValue responds with a value, or with its raw bytes if raw=true.
func (s *Sidecar) handleGetValue(w http.ResponseWriter, r *http.Request) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	switch v := s.cluster.values[r.PathValue("name")]; {
	case v == nil:
		writeJSON(w, http.StatusNotFound, newProblem(http.StatusNotFound, api.CodeNoValue, ""))
	case r.FormValue("raw") == "true":
		_, _ = w.Write(v.Data())
	default:
		writeJSON(w, http.StatusOK, v)
	}
}

// handleWriteValue writes or deletes the value of a lock.
func (s *Sidecar) handleWriteValue(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	data := []byte(r.FormValue("value"))
	if encoded := r.FormValue("value_base64"); encoded != "" {
		data, _ = base64.StdEncoding.DecodeString(encoded) // package client always sends valid base64
	}
	s.cluster.mutateAndSettle(func() {
		cl := s.cluster
		if prob := cl.checkWritePreconditions(name, r.FormValue("token"), r.FormValue("version")); prob != nil {
			writeJSON(w, prob.Status, prob)
			return
		}
		delete(cl.values, name)
		if r.Method == http.MethodDelete {
			writeJSON(w, http.StatusOK, &api.DeleteValueResponse{Name: name, State: "deleted"})
			return
		}
		cl.lastToken++
		v := &api.Value{
			Name:      name,
			Base64:    data,
			Version:   cl.lastToken,
			Size:      len(data),
			WrittenAt: time.Now(),
			Holders:   []api.Holder{},
		}
		if utf8.Valid(data) {
			text := string(data)
			v.Value = &text
			v.Base64 = nil
		}
		cl.values[name] = v
		writeJSON(w, http.StatusOK, &api.PutValueResponse{
			Name:    name,
			State:   "stored",
			Version: cl.lastToken,
			Size:    len(data),
		})
	})
}

// checkWritePreconditions rejects a write whose token or version is not current, or that needs a token.
func (cl *cluster) checkWritePreconditions(name, token, version string) *api.Problem {
	writer := slices.IndexFunc(cl.claims, func(p *claim) bool {
		return p.includesResource(name) && p.token != 0 && strconv.FormatUint(p.token, 10) == token
	})
	stale := newProblem(http.StatusPreconditionFailed, api.CodeStaleToken, "")
	if writer >= 0 {
		stale.Reason = cl.claims[writer].endReason
	}
	if token != "" && writer < 0 || stale.Reason != "" {
		return stale
	}
	if token == "" && slices.ContainsFunc(cl.claims, func(p *claim) bool {
		return p.includesResource(name) && p.token != 0 && p.endReason == ""
	}) {
		return newProblem(http.StatusConflict, api.CodeTokenRequired, "")
	}
	prob := newProblem(http.StatusPreconditionFailed, api.CodeVersionMismatch, "")
	if v := cl.values[name]; v != nil {
		prob.Version = v.Version
	}
	if version == "" || version == strconv.FormatUint(prob.Version, 10) {
		return nil
	}
	return prob
}
