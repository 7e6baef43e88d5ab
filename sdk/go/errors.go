package qed

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Error is what all functions of this package return when something fails. Code is one of the codes
// in docs/errors.md. Programs compare codes; the texts are for people.
type Error struct {
	Code    string
	Message string
	// Hint is the next step where the message does not say it.
	Hint string
	// Evidence is set if the log has signed two things that contradict each other. Keep it: anybody
	// can check it with `qed client verify-evidence`.
	Evidence json.RawMessage
	Cause    error
}

func (e *Error) Error() string {
	if e.Hint == "" {
		return fmt.Sprintf("%s (%s)", e.Message, e.Code)
	}
	return fmt.Sprintf("%s (%s). %s", e.Message, e.Code, e.Hint)
}

func (e *Error) Unwrap() error { return e.Cause }

// Refused says whether something was checked and is false. Do not believe such an answer. All other
// errors say nothing against the log: trying again later may help.
func Refused(err error) bool {
	return refusals[CodeOf(err)]
}

// CodeOf returns the code of an error of this package, or "" for every other error.
func CodeOf(err error) string {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

var refusals = map[string]bool{
	"proof-malformed":      true,
	"proof-question":       true,
	"note-malformed":       true,
	"note-unsigned":        true,
	"signature-invalid":    true,
	"origin-mismatch":      true,
	"snapshot-mismatch":    true,
	"history-mismatch":     true,
	"hyper-mismatch":       true,
	"consistency-mismatch": true,
	"head-rollback":        true,
}

func fail(code, format string, arguments ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, arguments...)}
}
