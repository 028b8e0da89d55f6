import { FleetError } from '../../../protocol/errors.ts'
import { type CommandAction, type Flag, forApp, type Spec } from '../../spec.ts'
import { ENV, withEnv } from '../env-flag.ts'
import { GROUP } from '../group-flag.ts'

const NO_TTY: Flag = {
  flags: '--no-tty',
  help: 'do not allocate a terminal for the command, even in an interactive session',
}

/** So that `exec -it` works as it does with docker. */
const FROM_DOCKER: readonly Flag[] = [
  { flags: '-i, --interactive', help: 'not needed: input is always passed on' },
  { flags: '-t, --terminal', help: 'not needed: an interactive session gets a terminal' },
]

const ORDER: readonly Flag[] = [
  { flags: '--node <node>', help: 'the host to run the command on (default: a healthy host)' },
  { flags: '--sign <file>', help: 'save the signed command for other operators to approve, instead of running it' },
  {
    flags: '--approve <file>',
    help: 'add your signature to a command saved with --sign, and run it if enough operators have signed',
  },
  { flags: '--dry-run', help: 'show what would run, and where' },
]

/** `run` is no subcommand, because an app may have that name. The number of arguments tells the two apart. */
const listOrRunJob: CommandAction = async (context, first, app, job, options) => {
  const { node, sign, approve, dryRun } = options as Record<string, unknown>
  const wantsRun = [app, node, sign, approve, dryRun].some(each => each !== undefined)
  if (first === undefined || (wantsRun && first !== 'run'))
    throw new FleetError('bad-input', 'expected "fleetctl jobs APP", or "fleetctl jobs run APP JOB"')
  return wantsRun
    ? forApp(withEnv((await import('./run-job.ts')).runJob))(context, app, job, options)
    : forApp(withEnv((await import('./list.ts')).listJobs))(context, first, options)
}

export const JOBS: readonly Spec[] = [
  {
    usage: 'run [app] [command...]',
    summary: "Run a command once in an app's current release",
    flags: [GROUP, ENV, NO_TTY, ...ORDER],
    example: `fleetctl run db -- psql shop
    runs as the app's user, with its environment and secrets; exits with the command's code`,
    load: async () => forApp(withEnv((await import('./run.ts')).oneOffCommand('run'))),
  },
  {
    usage: 'exec [app] [command...]',
    summary: "Run a command in an app's running instance",
    flags: [GROUP, ENV, NO_TTY, ...ORDER, ...FROM_DOCKER],
    example: `fleetctl exec shop -- sh
    opens a shell in the running container, or beside the running program; exits with the command's code`,
    load: async () => forApp(withEnv((await import('./run.ts')).oneOffCommand('exec'))),
  },
  {
    usage: 'jobs [run] [app] [job]',
    summary: "List the recent and missed runs of an app's jobs, or run one now",
    flags: [GROUP, ENV, ...ORDER],
    example: `fleetctl jobs shop
    shows the host, duration and exit code of each run; "fleetctl jobs run shop report" runs a job now`,
    load: async () => listOrRunJob,
  },
]
