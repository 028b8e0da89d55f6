import type { Context } from '../context.ts'

/**
 * Each script passes the words up to the cursor to `fleetctl __complete`, and offers the resulting
 * `WORD<tab>DESCRIPTION` lines as completions. A `:files` line asks the shell to complete file names itself.
 */
const BASH = `# bash completion of fleetctl; load it with: source <(fleetctl completion bash)
_fleetctl() {
  # bash also splits words at ":" and "=", but "shop:v1" is one word, so split at blanks only.
  local line=\${COMP_LINE:0:COMP_POINT} words current candidate rest
  read -ra words <<<"$line"
  [[ $line == *[[:space:]] ]] && words+=('')
  current=\${words[\${#words[@]} - 1]}
  # bash keeps the text up to the last ":" or "=", so strip it from each candidate.
  local before=\${current%"\${current##*[:=]}"}
  COMPREPLY=()
  while IFS=$'\\t' read -r candidate rest; do
    if [[ $candidate == :files ]]; then
      compopt -o filenames 2>/dev/null
      while IFS= read -r candidate; do COMPREPLY+=("$candidate"); done < <(compgen -f -- "\${current#"$before"}")
    else
      COMPREPLY+=("\${candidate#"$before"}")
      [[ $candidate == *= ]] && compopt -o nospace 2>/dev/null
    fi
  done < <("\${words[0]}" __complete "\${words[@]:1}" 2>/dev/null)
}
complete -F _fleetctl fleetctl
`

const ZSH = `#compdef fleetctl
# zsh completion of fleetctl; load it with: source <(fleetctl completion zsh)
_fleetctl() {
  local -a lines candidates
  local line word
  lines=("\${(@f)$("\${words[1]}" __complete "\${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
  for line in $lines; do
    word=\${line%%$'\\t'*}
    if [[ $word == :files ]]; then
      _files
    elif [[ -n $word ]]; then
      candidates+=("\${word//:/\\\\:}:\${line#*$'\\t'}")
    fi
  done
  (( $#candidates )) && _describe -V fleetctl candidates
}
(( $+functions[compdef] )) || { autoload -Uz compinit && compinit }
if [[ $funcstack[1] == _fleetctl ]]; then _fleetctl "$@"; else compdef _fleetctl fleetctl; fi
`

const FISH = `# fish completion of fleetctl; load it with: fleetctl completion fish | source
function __fleetctl_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    for line in ($words[1] __complete $words[2..-1] "$current" 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$current"
        else
            echo $line
        end
    end
end
complete -c fleetctl -f -k -a '(__fleetctl_complete)'
`

const SCRIPTS: Readonly<Record<string, string>> = { bash: BASH, zsh: ZSH, fish: FISH }

export async function run({ terminal }: Context, shell: string): Promise<void> {
  terminal.stdout.write(SCRIPTS[shell]!)
}
