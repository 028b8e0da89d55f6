// Runs a command in an app's running container. An engine leaves such a command running when its client ends, and has no
// way to signal it, so a script in the container does that.
import { FleetError } from '../../../../protocol/index.ts'
import type { OneOff } from '../runtime.ts'
import { TASK_VARIABLE } from '../tasks/spec.ts'
import { call, type Engine, succeeds } from './engine.ts'
import { inspect } from './inspect.ts'

/**
 * Stays as the command's parent, and so keeps the task's variable in sight even if the command overwrites its own
 * environment, as programs do that set their title. Closing its stderr keeps the shell's remarks out of the output.
 */
const PARENT = `trap : HUP INT QUIT TERM; exec 3>&2 2>&-; (exec "$@" 2>&3 3>&-); code=$?; kill -TERM -$$; exit $code`

/**
 * Sends signal `$2` to the processes that have the variable `$1`, or share a session with one, and kills them after `$3`
 * seconds. The container may have no program but its shell.
 */
const STOP = `
  variable=$1 signal=$2 seconds=$3 sessions=' '
  is_marked() {
    while read -r line || [ -n "$line" ]; do case $line in *"$variable"*) return 0 ;; esac; done <"$1/environ"
    return 1
  }
  scan() {
    found=
    for path in /proc/[0-9]*; do
      read -r line <"$path/stat" || continue
      set -- \${line##*) }
      [ "$1" != Z ] && [ "$4" -gt 1 ] || continue
      case $sessions in *" $4 "*) ;; *) is_marked "$path" && sessions="$sessions$4 " || continue ;; esac
      found="$found \${path#/proc/}"
    done
    [ -n "$found" ]
  }
  scan && scan && kill -$signal $found
  while scan && [ $((seconds -= 1)) -ge 0 ]; do sleep 1; done
  [ -z "$found" ] || kill -KILL $found`

/** dash would not pass on a variable with such a name. */
const NOT_FOR_SHELLS = /[.-]/

/** `engine` resolves to undefined if none works. */
export function execInContainer(id: string, container: string, engine: () => Promise<Engine | undefined>): OneOff {
  const variable = `${TASK_VARIABLE}=${id}`
  const inShell = (...words: string[]): string[] => ['exec', container, '/bin/sh', '-c', ...words]
  const stop = (signal: string, graceMs: number): string[] =>
    inShell(STOP, 'sh', variable, signal, `${Math.ceil(graceMs / 1000)}`)
  return {
    async invocation({ run, env }, { hasTerminal }) {
      const found = await engine()
      const hasShell = found !== undefined && (await succeeds(call(found, inShell(':'))))
      if (found === undefined || !(hasShell || (await isRunning(found, container))))
        throw new FleetError(
          'unavailable',
          "the app's container is not running, or is paused for a snapshot; try again",
        )
      const flags = [
        '--interactive',
        `--env=${variable}`,
        ...(hasTerminal ? ['--tty', `--env=TERM=${env.TERM}`] : []),
        // podman would detach at Ctrl-P Ctrl-Q, even in piped input. Docker does so only in a terminal.
        ...(found.name === 'podman' ? ['--detach-keys='] : []),
      ]
      const hasParent = hasShell && !Object.keys(env).some(name => NOT_FOR_SHELLS.test(name))
      const command = [...(hasParent ? ['/bin/sh', '-c', PARENT, 'fleetd'] : []), ...[run.command ?? []].flat()]
      return {
        command: [found.name, 'exec', ...flags, container, ...command],
        env: {},
        // An interactive shell ignores SIGTERM.
        ...(hasShell && { stopCommand: [found.name, ...stop(hasTerminal ? 'HUP' : 'TERM', run.stopTimeout)] }),
      }
    },
    exitCause: async () => undefined,
    async remove() {
      const found = await engine()
      // This fails if the container has stopped or has no shell. The task then kills what it can see from the host.
      if (found !== undefined) await succeeds(call(found, stop('KILL', 0)))
    },
  }
}

async function isRunning(engine: Engine, container: string): Promise<boolean> {
  const state = (await inspect(engine, container))?.State
  return state?.Running === true && state.Paused !== true
}
