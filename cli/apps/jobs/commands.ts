import { forApp, type Spec } from '../../spec.ts'
import { ENV, withEnv } from '../env-flag.ts'
import { GROUP } from '../group-flag.ts'

export const JOBS: readonly Spec[] = [
  {
    usage: 'run [app] [command...]',
    summary: "Run a command once in an app's current release",
    flags: [
      GROUP,
      ENV,
      { flags: '--node <node>', help: 'the host to run the command on (default: a healthy host)' },
      { flags: '--no-tty', help: 'do not allocate a terminal for the command, even in an interactive session' },
      { flags: '--sign <file>', help: 'save the signed command for other operators to approve, instead of running it' },
      {
        flags: '--approve <file>',
        help: 'add your signature to a command saved with --sign, and run it if enough operators have signed',
      },
      { flags: '--dry-run', help: 'show what would run, and where' },
    ],
    example: `fleetctl run db -- psql shop
    runs as the app's user, with its environment and secrets; exits with the command's code`,
    load: async () => forApp(withEnv((await import('./run.ts')).runCommand)),
  },
  {
    usage: 'jobs <app>',
    summary: "List the recent and missed runs of an app's jobs",
    flags: [GROUP, ENV],
    example: `fleetctl jobs shop
    shows the host, duration and exit code of each job run and pre-deploy command`,
    load: async () => forApp(withEnv((await import('./list.ts')).listJobs)),
  },
]
