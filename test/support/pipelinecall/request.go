// Package pipelinecall translates a pipelined request into the equivalent HTTP request. Fake sidecars use it so that
// a test can make the same assertions whichever of the two protocols the client chose.
//
// It must not import package client, because that package's own tests use it.
package pipelinecall

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/sidelock/sidelock/api"
)

// Request is an HTTP request to the API. Form holds the parameters of the body.
type Request struct {
	Method, Path string
	Form, Query  url.Values
}

// ToHTTPRequest translates a hold, resume, renew or release request. For any other operation, Method is empty.
func ToHTTPRequest(c *api.PipelineRequest) Request {
	r := Request{Path: "/v1/locks/" + c.Name, Form: url.Values{}, Query: url.Values{}}
	if c.Kind == "election" {
		r.Path = "/v1/elections/" + c.Name
	}
	switch c.Op {
	case "hold", "resume":
		r.Method = http.MethodPost
		r.Path = r.Path + "/hold"
		if c.Names != nil {
			r.Path = "/v1/holds"
		}
	case "renew":
		r.Method = http.MethodPut
	case "release":
		r.Method = http.MethodDelete
	}
	for name, value := range map[string]string{"owner": c.Owner, "ttl": c.TTL, "wait": c.Wait, "mode": c.Mode,
		"round": c.Round, "next_run_in": c.NextRunIn, "value": c.Value,
		"schedule": c.Schedule, "previous_schedule": c.PreviousSchedule, "start_delay": c.StartDelay,
		"retry_window": c.RetryWindow, "max_silence": c.MaxSilence, "max_hold": c.MaxHold, "job": c.Job} {
		if value != "" {
			r.Form.Set(name, value)
		}
	}
	for name, value := range map[string]int{"limit": c.Limit, "max_attempts": c.MaxAttempts} {
		if value > 0 {
			r.Form.Set(name, strconv.Itoa(value))
		}
	}
	for _, name := range c.Names {
		r.Form.Add("names", name)
	}
	for key, value := range c.Metadata {
		r.Form.Set("metadata."+key, value)
	}
	if c.Rerun {
		r.Form.Set("rerun", "true")
	}
	if c.LossReason != "" {
		r.Query.Set("loss_reason", c.LossReason)
	}
	if c.NotStarted {
		r.Query.Set("not_started", "true")
	}
	if c.ExitCode != nil {
		r.Query.Set("exit_code", strconv.Itoa(*c.ExitCode))
	}
	if c.Token > 0 {
		r.Query.Set("token", strconv.FormatUint(c.Token, 10))
	}
	return r
}
