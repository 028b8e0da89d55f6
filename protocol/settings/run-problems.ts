// Rules that span several run settings. fleetctl reports them with their lines, and hosts refuse a release that breaks one.

import { completionFields } from './completion.ts'
import { containerOptionFields } from './container-options.ts'
import { fileFields } from './files.ts'
import { containerLimitFields } from './resources.ts'
import { programFields, type RunSettings } from './run.ts'
import { secretFields } from './secrets.ts'

export interface RunProblem {
  /** The key below `run`. */
  readonly path: readonly PropertyKey[]
  readonly message: string
}

const keysSetIn = (section: object | undefined, fields: object): string[] =>
  Object.entries(section ?? {}).flatMap(([key, value]) => (value !== undefined && key in fields ? key : []))

const problemIf = (isBroken: boolean, key: string, message: string): RunProblem[] =>
  isBroken ? [{ path: key.split('.'), message }] : []

export const runProblems = (run: RunSettings, isContainer: boolean): RunProblem[] => [
  ...(isContainer ? containerProblems(run) : programProblems(run)),
  ...problemIf(
    run.order === 'start-first' && run.networkMode === 'host' && run.usesFleetPort !== true,
    'networkMode',
    'with "order: start-first", both instances would listen on the same ports of the host; use stop-first',
  ),
  ...problemIf(
    (run.aliases ?? []).length > 0 && run.network !== 'private',
    'aliases',
    'only an app on the private network has aliases; add "network: private"',
  ),
  ...problemIf(
    Boolean(run.oneShot) && run.preDeploy !== undefined,
    'oneShot',
    "a one-shot app's command is its pre-deploy command; remove preDeploy",
  ),
  ...problemIf(
    Boolean(run.oneShot) && run.restart === 'always',
    'restart',
    'a one-shot app is never restarted; remove this setting',
  ),
  ...problemIf(
    typeof run.restartAfter === 'number' && run.restart === 'never',
    'restartAfter',
    'a program with "restart: never" is not restarted; remove one of the two settings',
  ),
]

function programProblems(run: RunSettings): RunProblem[] {
  const paths = [
    ...keysSetIn(run, { ...containerOptionFields, ...fileFields }).map(key => [key]),
    ...keysSetIn(run.resources, containerLimitFields).map(key => ['resources', key]),
  ]
  return [
    ...paths.map(path => ({ path, message: 'this setting is only for containers; remove it' })),
    ...problemIf(run.command?.length === 0, 'command', 'expected the program and its arguments'),
    ...problemIf(!programFields.user.safeParse(run.user).success, 'user', 'expected USER or USER:GROUP'),
  ]
}

function containerProblems(run: RunSettings): RunProblem[] {
  const { memory, memoryReservation = 0, memorySwap = -1 } = run.resources ?? {}
  return [
    ...problemIf(
      typeof run.command === 'string' && (run.entrypoint ?? []).length > 0,
      'command',
      'a command line would replace the entrypoint; write a list of arguments',
    ),
    ...problemIf(
      memorySwap !== -1 && memorySwap < (memory ?? Number.POSITIVE_INFINITY),
      'resources.memorySwap',
      'this limit counts memory and swap together; set resources.memory, and to no more than this',
    ),
    ...problemIf(
      memory !== undefined && memoryReservation > memory,
      'resources.memoryReservation',
      'expected no more than resources.memory',
    ),
  ]
}

/** Whether the settings have a key that fleetd 0.3 would ignore in a host's saved settings. */
export const hasNewerOptions = (run: RunSettings): boolean =>
  keysSetIn(run, { ...containerOptionFields, ...completionFields, ...secretFields }).length > 0 ||
  keysSetIn(run.resources, containerLimitFields).length > 0 ||
  run.command?.length === 0 ||
  run.data !== undefined
