# Completions of leat, which answers each Tab itself.
_leat() {
    # Not COMP_WORDS: it is split at each : and =, which HOST:PORT and KEY=VALUE contain.
    local line=${COMP_LINE:0:COMP_POINT} words word
    IFS=$' \t\n' read -ra words <<<"$line"
    [[ $line != *[[:space:]] ]] || words+=('')
    word=${words[-1]}
    mapfile -t COMPREPLY < <(
        _LEAT_COMPLETE=bash _CLAP_IFS=$'\n' _CLAP_COMPLETE_INDEX=$((${#words[@]} - 1)) \
            "$1" -- "${words[@]}" 2>/dev/null
    )
    # Bash replaces only what follows the last : or =.
    COMPREPLY=("${COMPREPLY[@]#"${word%"$2"}"}")
    if [[ ${#COMPREPLY[@]} = 1 && ${COMPREPLY[0]} = *[=/] ]]; then
        compopt -o nospace
    elif [[ ${#COMPREPLY[@]} = 0 && $word = */* ]]; then
        # Bash knows more about paths, such as ~.
        compopt -o default
    fi
}
complete -o nosort -F _leat leat
