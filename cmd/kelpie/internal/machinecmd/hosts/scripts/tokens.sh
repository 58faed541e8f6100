# The steps of "kelpie token". They take no lock of an operator: a token can always be revoked.
# shellcheck shell=sh

lock_tokens() {
	exec 7>>"$LOCKS/kelpie-tokens.lock"
	flock --wait 30 7 || fail "another command changes the tokens"
}

# token_files prints that of kelpie.yaml first. The usual one counts even if no setting can be read.
token_files() (
	cd /etc/kelpie 2>/dev/null || return 0
	{
		setting "$YAML" http_tokens
		echo tokens
		for config in *.yaml; do [ "$config" = kelpie.yaml ] || setting "$config" http_tokens; done
	} | grep . | xargs -d '\n' realpath -q -e | awk '!seen[$0]++'
)

look_at_tokens() { token_files | while read -r file; do encoded tokens <"$file"; done; }

# add_token LINE
add_token() {
	lock_tokens
	file=$(token_files | head -n 1)
	[ -n "$file" ] || fail "it has no token file"
	! head -c 2 "$file" | od -A n -t x1 | grep -Eq 'ff fe|fe ff' || fail "$file is UTF-16; save it as UTF-8"
	{ cat "$file" && { [ -z "$(tail -c 1 "$file")" ] || echo; } && echo "$1"; } >"$file.new"
	replace_file "$file"
}

# delete_tokens HASH...
delete_tokens() {
	lock_tokens
	token_files | while read -r file; do
		grep -Fiq "$(printf 'sha256:%s\n' "$@")" "$file" || continue
		sed -E 's/\r(.)/\n\1/g' "$file" | { grep -Fiv "$(printf 'sha256:%s\n' "$@")" || [ $? = 1 ]; } >"$file.new"
		replace_file "$file"
	done
}
