# Completion of cinnabar for bash: verbs, options and their choices, as --help lists them.
_cinnabar_verbs() { sed -n '/^Usage: .*SUBCOMMAND/,$s/^  \([a-z][a-z-]*\).*/\1/p'; }

_cinnabar() {
    local -a command=("${1/#\~/$HOME}")
    local word help choices
    help=$("${command[@]}" --help 2>/dev/null)
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        _cinnabar_verbs <<<"$help" | grep -qxF -- "$word" || break
        command+=("$word")
        help=$("${command[@]}" --help 2>/dev/null)
    done
    if [[ $2 == -* ]]; then
        choices=$(sed -n 's/^  \(-.,\)\{0,1\}\(--[a-z-]*\).*/\2/p' <<<"$help")
    elif [[ $3 =~ ^--[a-z-]+$ ]]; then
        choices=$(sed -n "s/^  $3 \([^ ]*|[^ ]*\).*/\1/p" <<<"$help" | tr '|[:upper:]' ' ')
    else
        choices=$(_cinnabar_verbs <<<"$help")
    fi
    mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$2")
}
complete -o default -F _cinnabar cinnabar
