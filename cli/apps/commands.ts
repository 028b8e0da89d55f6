import { storedVersion } from '../../protocol/input/names.ts'
import { collect, lineCount, sinceTime, version } from '../input/values.ts'
import { type Flag, flagsUnder, forApp, type Spec } from '../spec.ts'
import { ENV, withEnv } from './env-flag.ts'
import { GROUP } from './group-flag.ts'
import { HEALTH_FLAGS, ROLLOUT, ROLLOUT_FLAGS, ROLLOUT_OPTIONS } from './rollout-flags.ts'
import { status } from './status/status.ts'

const load = () => import('./index.ts')

const STACK: Flag = { flags: '--stack', help: 'take the name for a stack, even if an app has it too' }
const COMPOSE: readonly Flag[] = flagsUnder('Compose options', [
  { flags: '-f, --file <file>', help: 'a Compose file; repeat it to merge several', parse: collect },
  { flags: '-p, --project-name <name>', help: "the stack's name (default: the project's name, or its directory's)" },
  { flags: '--profile <profile>', help: 'also deploy the services of this profile; may be repeated', parse: collect },
  {
    flags: '--env-file <file>',
    help: 'read variables from this file instead of .env; may be repeated',
    parse: collect,
  },
  { flags: '--import-secrets', help: 'store new and changed credentials from .env files without asking' },
  { flags: '--no-import-secrets', help: 'use the stored secrets, whatever .env files say' },
  { flags: '--pull', help: 'take the newest image of each tag from its registry' },
  { flags: '--remove-orphans', help: "undeploy the stack's apps that the project no longer has" },
])
const EXPORT: Flag = {
  flags: '--export <file>',
  help: 'also write the release and its rollout plan to a bundle file that offline devices can import',
}
const FORCE: Flag = {
  flags: '--force',
  help: 'allow a release whose rollout failed before, and ignore hook failures of the release being replaced',
  heading: ROLLOUT_OPTIONS,
}
const ALLOW_DATA_LOSS: Flag = {
  flags: '--allow-data-loss',
  help: 'let the app start on hosts that lack its data',
  heading: ROLLOUT_OPTIONS,
}

export const APPS: readonly Spec[] = [
  {
    usage: 'deploy [path]',
    summary: 'Build, sign and roll out a deploy.yaml or a Compose file',
    flags: [
      GROUP,
      { flags: '--env <environment>', help: 'apply the overrides that deploy.yaml defines for this environment' },
      {
        flags: '--version <version>',
        help: "the release's version (default: a hash of its files and settings)",
        parse: version,
      },
      { flags: '--dry-run', help: 'show what would change, and change nothing' },
      EXPORT,
      {
        flags: '--caddy <source>',
        help: 'the Caddy program or image for a group that needs an ingress (default: the official image)',
      },
      {
        flags: '--init',
        help: 'create deploy files in the directory, based on its Compose file or Dockerfile if it has one',
      },
      { flags: '--schema', help: 'only write the JSON Schema that editors use to validate deploy.yaml' },
      ...COMPOSE,
      FORCE,
      ALLOW_DATA_LOSS,
      ...ROLLOUT,
    ],
    example: `fleetctl deploy ./shop --version v2
    uploads what changed and replaces the app host by host; exits with 3 if it failed and was rolled back`,
    load: async () => (await load()).deploy,
  },
  {
    usage: 'status [app|stack]',
    summary: "Show each app's target release and any unhealthy hosts",
    flags: [{ flags: '--group <group>', help: 'only this group' }, ENV, STACK],
    example: `fleetctl status shop
    shows how many hosts are healthy on the target release, and why the others are not`,
    load: async () => forApp(withEnv(status)),
  },
  {
    usage: 'ps [app|stack]',
    summary: 'List which host runs which app',
    flags: [{ flags: '--group <group>', help: 'only this group' }, ENV, STACK],
    example: `fleetctl ps shop
    lists each host that runs or should run the app, with its release and health`,
    load: async () => forApp(withEnv((await import('./status/ps.ts')).ps)),
  },
  {
    usage: 'scale <app> <replicas>',
    summary: 'Change how many hosts run an app',
    flags: [
      GROUP,
      ENV,
      { flags: '--dry-run', help: 'show what would change, and change nothing' },
      ...ROLLOUT_FLAGS,
      ALLOW_DATA_LOSS,
      ...ROLLOUT,
    ],
    example: `fleetctl scale worker 3
    runs the current release on 3 hosts, without restarting the replicas that remain`,
    load: async () => forApp(withEnv((await load()).scale)),
  },
  {
    usage: 'move <app>',
    summary: 'Move an app and its data to another host',
    flags: [
      { flags: '--to <node>', help: 'the host that takes over', required: true },
      { flags: '--from <node>', help: 'the host to leave, if the app runs on several' },
      GROUP,
      ENV,
      { flags: '--dry-run', help: 'show what would change, and change nothing' },
      ...ROLLOUT_FLAGS,
      ...ROLLOUT,
    ],
    example: `fleetctl move shop-db --to db2
    copies the data while the app runs, stops it, copies the rest, and starts it on db2`,
    load: async () => forApp(withEnv((await load()).move)),
  },
  {
    usage: 'restart <app>',
    summary: 'Restart an app host by host, within its max-unavailable limit',
    flags: [
      GROUP,
      ENV,
      { flags: '--node <node>', help: 'restart the app only on this host' },
      EXPORT,
      ...ROLLOUT_FLAGS,
      FORCE,
      ALLOW_DATA_LOSS,
      ...ROLLOUT,
    ],
    example: `fleetctl restart shop
    also applies run settings that changed in a host's own configuration`,
    load: async () => forApp(withEnv((await load()).restart)),
  },
  {
    usage: 'stop <app|stack>',
    summary: 'Stop an app until you start it, keeping its hosts and data',
    flags: [GROUP, ENV, STACK, FORCE, ...ROLLOUT],
    example: `fleetctl stop shop
    stops it on all hosts at once; a stack's apps stop before those that they depend on`,
    load: async () => forApp(withEnv((await load()).stop)),
  },
  {
    usage: 'start <app|stack>',
    summary: 'Start an app that was stopped',
    flags: [GROUP, ENV, STACK, ...HEALTH_FLAGS, ALLOW_DATA_LOSS, ...ROLLOUT],
    example: `fleetctl start shop
    does not run preDeploy; exits with 3 if the app does not become healthy, and leaves it stopped`,
    load: async () => forApp(withEnv((await load()).start)),
  },
  {
    usage: 'rollback <app|stack>',
    summary: 'Go back to the previous release, with its settings and secrets',
    flags: [
      GROUP,
      ENV,
      STACK,
      {
        flags: '--to <version>',
        help: 'roll back to this version instead of the previous release',
        parse: storedVersion,
      },
      { flags: '--with-data', help: 'also restore the snapshots that were taken before the release that is undone' },
      EXPORT,
      ...ROLLOUT_FLAGS,
      FORCE,
      ...ROLLOUT,
    ],
    example: `fleetctl rollback shop --to v1
    without --to, a rollout that is in progress is undone`,
    load: async () => forApp(withEnv((await load()).rollback)),
  },
  {
    usage: 'undeploy <app|stack>',
    summary: 'Stop an app and remove it from its hosts',
    flags: [
      GROUP,
      ENV,
      STACK,
      { flags: '--purge', help: "also delete the app's data directory (FLEET_DATA)" },
      EXPORT,
      FORCE,
      ...ROLLOUT,
    ],
    example: `fleetctl undeploy shop
    removes the app, but keeps its data for a later deploy`,
    load: async () => forApp(withEnv((await load()).undeploy)),
  },
  {
    usage: 'logs <app|stack>',
    summary: "Show an app's output from all hosts, merged by time",
    flags: [
      { flags: '--group <group>', help: "the app's group, if the app runs in several groups" },
      ENV,
      STACK,
      { flags: '--node <node>', help: 'only this host, by name or id' },
      { flags: '--job <job>', help: 'only the output of this job, or of preDeploy' },
      { flags: '-f, --follow', help: 'keep printing new lines' },
      {
        flags: '--since <time>',
        help: 'only lines newer than this age or time: 10m, 1h30m or 2025-01-31T09:00:00Z',
        parse: sinceTime,
      },
      {
        flags: '-n, --tail <lines>',
        help: 'show only this many of the most recent lines from each host and job (default: all)',
        parse: lineCount,
      },
      { flags: '-t, --timestamps', help: 'show when each line was written' },
    ],
    example: 'fleetctl logs shop --follow --tail 20',
    load: async () => forApp(withEnv((await import('./status/logs.ts')).run)),
  },
]
