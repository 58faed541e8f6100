package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const shop = `package shop

import "example.org/m/internal/rules"

const Old, Limit = 1, 2
const Gold Level = 3

var Default Order

type Level int
type Rule = rules.Rule
type Store interface{ Save(o Order) error }

type Order struct {
	ID    string
	Price int
	Basis rules.Basis
	stamp
}

type stamp struct{ At int64 }

func (Order) Total(extra ...int) int { return 0 }
func (*Order) Pay()                  {}

type Box[T any] struct{ Value T }

func (Box[T]) Get() (v T) { return v }
func Wrap[T any](v T) Box[T] { return Box[T]{v} }
`

const rules = `package rules

type Basis int
type Same = Rule
type Rule struct{ Next *Same }

func (r Rule) Allows(n int) bool { return true }
`

const released = `package compat

import "example.org/m/shop"

const _ = shop.Old

var _ = func(x *shop.Order, v string) { x.ID = v }
`

func TestTheFileStopsCompilingWhenANewNameChanges(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	dir := t.TempDir()
	files := map[string]string{
		"go.mod": "module example.org/m\ngo 1.26\n", "shop/shop.go": shop, "internal/rules/rules.go": rules, "compat/old_test.go": released,
	}
	write := func(from, to string) {
		for name, text := range files {
			testkit.Check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, from, to)), 0o644))
		}
	}
	vet := func() string {
		out, _ := exec.Command("go", "vet", "-C", dir, "./compat").CombinedOutput()
		return string(out)
	}
	write("", "")
	text := testkit.Must(newNames(dir, "./compat"))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "compat/new_test.go"), []byte(text), 0o644))
	if out := vet(); out != "" || strings.Contains(text, "shop.Old") || strings.Contains(text, "x.ID") || strings.Contains(text, "internal") {
		t.Fatalf("want a file that compiles, and has only new and public names: %s\n%s", out, text)
	}
	if again := testkit.Must(newNames(dir, "./compat")); again != "" {
		t.Errorf("no name is new, but got\n%s", again)
	}
	for from, to := range map[string]string{
		"Limit":                  "Most",
		"Gold Level":             "Gold int",
		"Default Order":          "Default *Order",
		"Price int":              "Price int64",
		"Basis rules":            "Base rules",
		"At int64":               "At int",
		"extra ...int":           "extra []int",
		"(Order) Total":          "(*Order) Total",
		"Pay()":                  "Pay(bool)",
		"Save(o Order) error":    "Save(o Order) error; Close()",
		"{ Save(o Order) error ": "{",
		"Value T":                "Item T",
		"Get()":                  "Take()",
		"Wrap[T any](v T)":       "Wrap[T any](v T, n int)",
		"Allows(n int)":          "Allows(n uint)",
		"Next *Same":             "Next []Same",
	} {
		write(from, to)
		if out := vet(); !strings.Contains(out, "new_test.go") {
			t.Errorf("%q has become %q, and go vet says %q", from, to, out)
		}
	}
}
