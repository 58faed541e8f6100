package main

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// isNew reports whether an exported object of the module has no line yet. It does so once.
func (f *file) isNew(o types.Object) bool {
	if !o.Exported() || f.named[origin(o)] || !strings.HasPrefix(o.Pkg().Path()+"/", f.path+"/") {
		return false
	}
	f.named[origin(o)] = true
	return true
}

func (f *file) addSymbol(o types.Object) error {
	if !o.Exported() {
		return nil
	}
	name, t, err := f.instance(o)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	switch o.(type) {
	case *types.TypeName:
		f.addType(o, name, t)
	case *types.Const:
		f.addValue(o, "const", name, t)
	default:
		f.addValue(o, "var", name, t)
	}
	return nil
}

// instance returns the name and the type of a symbol. A generic one gets int for each type parameter.
func (f *file) instance(o types.Object) (name string, t types.Type, err error) {
	name, t = f.qualifier(o.Pkg())+"."+o.Name(), o.Type()
	generic, ok := t.(interface{ TypeParams() *types.TypeParamList })
	_, isVariable := o.(*types.Var)
	if !ok || isVariable || generic.TypeParams().Len() == 0 {
		return name, t, nil
	}
	if alias, ok := t.(*types.Alias); ok && alias.TypeArgs().Len() > 0 {
		return name, t, nil
	}
	n := generic.TypeParams().Len()
	t, err = types.Instantiate(nil, t, slices.Repeat([]types.Type{types.Typ[types.Int]}, n), true)
	return name + "[" + strings.Repeat("int, ", n-1) + "int]", t, err
}

func (f *file) addValue(o types.Object, keyword, name string, t types.Type) {
	if !f.isNew(o) {
		return
	}
	text, ok := f.typeText(t)
	if !ok {
		text = ""
	}
	f.add("%s _ %s = %s", keyword, text, name)
}

func (f *file) addType(o types.Object, name string, t types.Type) {
	isNew := f.isNew(o)
	if isNew {
		f.add("var _ %s", name)
	}
	if methods, ok := t.Underlying().(*types.Interface); ok {
		// Users call its methods and implement it, so it may neither lose nor gain one.
		if text, ok := f.typeText(methods); ok && isNew && allExported(methods) {
			f.add("var _ %s = (%s)(nil)\nvar _ %[2]s = (%[1]s)(nil)", name, text)
		}
		return
	}
	f.addFields(name, t, map[types.Type]bool{})
	f.addMethods(name, t)
	f.addMethods("(*"+name+")", types.NewPointer(t))
}

func allExported(methods *types.Interface) bool {
	return !slices.ContainsFunc(slices.Collect(methods.Methods()), func(m *types.Func) bool { return !m.Exported() })
}

// addFields includes the fields of embedded structs.
func (f *file) addFields(name string, t types.Type, seen map[types.Type]bool) {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	fields, ok := t.Underlying().(*types.Struct)
	if !ok || seen[t] {
		return
	}
	seen[t] = true
	for field := range fields.Fields() {
		switch text, ok := f.typeText(field.Type()); {
		case !f.isNew(field):
		case ok:
			f.add("var _ = func(x *%s, v %s) %[2]s { x.%[3]s = v; return x.%[3]s }", name, text, field.Name())
		default:
			f.add("var _ = func(x *%s) { _ = x.%s }", name, field.Name())
		}
		if field.Embedded() {
			f.addFields(name, field.Type(), seen)
		}
	}
}

// addMethods names each method as a function whose first parameter is the receiver.
func (f *file) addMethods(name string, receiver types.Type) {
	for method := range types.NewMethodSet(receiver).Methods() {
		s := method.Type().(*types.Signature)
		params := slices.AppendSeq([]*types.Var{types.NewParam(0, nil, "", receiver)}, s.Params().Variables())
		for i, p := range params {
			params[i] = types.NewParam(0, nil, "", p.Type())
		}
		function := types.NewSignatureType(nil, nil, nil, types.NewTuple(params...), s.Results(), s.Variadic())
		f.addValue(method.Obj(), "var", name+"."+method.Obj().Name(), function)
	}
}
