# Completion of cinnabar for bash: verbs, options and their choices. With --help=words the program
# lists them, and does nothing else.
_cinnabar() {
    local -a words=("${COMP_WORDS[@]:1:COMP_CWORD-1}")
    local name values choices=""
    COMPREPLY=()
    [[ " ${words[*]} " != *" -- "* ]] || return 0  # Another program's words follow.
    [[ ${words[0]-} != help ]] || words=("${words[@]:1}")
    while read -r name values; do
        if [[ $2 == -* ]]; then
            [[ $name != -* ]] || choices+=" $name"
        elif [[ $name != -* ]]; then
            choices+=" $name"
        elif [[ $name == "$3" ]]; then
            choices+=" $values"
        fi
    done < <("${1/#\~/$HOME}" "${words[@]}" --help=words 2>/dev/null </dev/null)
    mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$2")
}
complete -o default -F _cinnabar cinnabar
