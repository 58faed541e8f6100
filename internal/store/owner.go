package store

// Kelpie's own packages often have a queue.Client, and need the Store inside it. A method Client.Store would stand in
// the documentation that users read, and would be a promise to them. So a Client embeds a Holder, whose only method
// is private, and Kelpie's packages write store.Of(client).

// Owner is a Store, or a value that contains one, such as a queue.Client.
type Owner interface{ owned() *Store }

// Of returns the Store of an owner.
func Of(owner Owner) *Store { return owner.owned() }

func (c *Store) owned() *Store { return c }

// Holder makes the struct that embeds it an Owner, without giving that struct an exported field or method.
type Holder struct{ held *Store }

// Hold returns a Holder of s.
func Hold(s *Store) Holder { return Holder{s} }

func (h Holder) owned() *Store { return h.held }
