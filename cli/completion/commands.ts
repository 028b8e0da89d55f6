import type { Spec } from '../spec.ts'

export const COMPLETION: Spec = {
  usage: 'completion <shell>',
  summary: 'Print a completion script for bash, zsh or fish',
  choices: ['bash', 'zsh', 'fish'],
  example: `fleetctl completion bash > /etc/bash_completion.d/fleetctl
    for the current shell only: source <(fleetctl completion bash); in fish: fleetctl completion fish | source
    for zsh, save it in a directory on $fpath: fleetctl completion zsh > ~/.zfunc/_fleetctl`,
  load: async () => (await import('./scripts.ts')).run,
}
