// Wrappers that give a task's command pipes or a terminal, as a shell would. They run as the command's user.
import { existsSync } from 'node:fs'
import { FleetError } from '../../../../protocol/index.ts'

const BASH = '/bin/bash'
const SCRIPT = '/usr/bin/script'
const COPY = 'exec /bin/cat'

export interface TerminalSize {
  readonly rows: number
  readonly columns: number
}

/**
 * Wraps a command so that its standard streams are pipes. Node would use sockets, which the command could not open
 * through /dev/stdin or /dev/stdout. With `isMerged`, stderr goes to stdout, and stdin is left unchanged.
 */
export function withPipes(command: readonly string[], isMerged: boolean): readonly string[] {
  if (!existsSync(BASH)) return isMerged ? ['/bin/sh', '-c', 'exec "$@" 2>&1', 'fleetd', ...command] : command
  const steps = [
    ...(isMerged ? [] : [`exec 3<&-; exec < <(${COPY} 2>&-)`]),
    // Make the `cat` processes ignore signals, so that they still copy all the output when the task is stopped.
    "trap '' TERM INT HUP",
    `exec > >(${COPY}) ${isMerged ? '2>&1' : `2> >(${COPY} >&2)`}`,
    'trap - TERM INT HUP',
    'exec -- "$@"',
  ]
  // With -p, bash reads no start-up file and imports no function.
  return [BASH, '--norc', '-p', '-c', steps.join('; '), 'fleetd', ...command]
}

const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`

/** Runs the command in a pseudo-terminal. Each line `ROWS COLUMNS` on descriptor 3 resizes the terminal. */
export function withTerminal(command: readonly string[], size: TerminalSize, shell = ''): readonly string[] {
  if (!existsSync(SCRIPT))
    throw new FleetError(
      'refused',
      `cannot open a terminal because this host has no ${SCRIPT}; install util-linux, or use --no-tty`,
    )
  const line = [
    `/bin/stty rows ${size.rows} cols ${size.columns}`,
    `(trap '' TTOU INT QUIT TSTP; while read -r r c; do /bin/stty -F /dev/tty rows "$r" cols "$c"; done <&3 2>&- &)`,
    shell === '' ? 'unset SHELL' : `SHELL=${quoted(shell)}`,
    `exec ${command.map(quoted).join(' ')} 3<&-`,
  ].join('; ')
  return ['/usr/bin/env', 'SHELL=/bin/sh', SCRIPT, '--quiet', '--return', '--command', line, '/dev/null']
}
