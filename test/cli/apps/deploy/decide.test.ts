import { describe, expect, test, vi } from 'vitest'
import { type ChangeSet, showChangeSet } from '../../../../cli/apps/deploy/change-set.ts'
import { decide } from '../../../../cli/apps/deploy/decide.ts'
import { type DeployOptions, type Facts, needsReadiness } from '../../../../cli/apps/deploy/facts.ts'
import { digestOf, releaseManifest } from '../../../../cli/apps/deploy/release.ts'

const NOW = 1_000_000
const releaseWith = (run: object = {}) => ({ layer: 'nav', run, secrets: {}, select: {} })
const manifestOf = (version: string, run?: object) =>
  releaseManifest('nav', version, { kind: 'tree', size: 2048, index: version.repeat(32) }, releaseWith(run))
const [V1, V2] = [manifestOf('v1'), manifestOf('v2')]
const imageOf = (manifest: typeof V1) => ({ digest: digestOf(manifest), version: `nav:${manifest.version}` })
const PLACEMENT = { replicas: 1, tags: [], hosts: [], failover: null }

const host = (name: string, rest: object = {}) => ({ node: name, name, problem: null, notes: [], ...rest })
const SERVERS = [host('n0'), host('n1')]
const DEVICE = host('d0', { intermittent: true })
const OFFLINE = host('d1', { intermittent: true, leftOut: 'down' })
const SILENT = host('d2', { intermittent: true, leftOut: 'out-of-range' })

/** An app whose hosts run `manifest`. */
const appOn = (manifest: typeof V1, rest: object = {}) => ({
  app: 'nav',
  target: imageOf(manifest),
  rollout: null,
  hosts: SERVERS.map(each => ({ ...each, reachable: true, digest: digestOf(manifest) })),
  ...rest,
})

/** The facts about an unfinished rollout of `manifest`. */
function rollingOut(manifest: typeof V1, rest: object = {}) {
  const rollout = { generation: 7, phase: 'rolling', image: imageOf(manifest), ...rest }
  return { app: appOn(V1, { rollout }), rollout }
}

interface Case extends Partial<Record<keyof Facts, unknown>> {
  readonly hosts?: readonly object[]
  readonly healthcheck?: string
  readonly bundle?: string
  readonly stack?: string
  readonly rolloutOptions?: DeployOptions['rollout']
}

/** Decides to deploy v2 over v1. Like the real gathering, it asks the hosts only if the decision needs them. */
function decided({ hosts = SERVERS, healthcheck = 'present', bundle, stack, rolloutOptions = {}, ...changes }: Case) {
  const facts = {
    file: { path: 'deploy.yaml', run: {}, rollout: {} },
    group: 'web',
    release: releaseWith(),
    placement: null,
    rights: { signsAlone: true },
    now: NOW,
    daemon: 'laptop',
    manifest: V2,
    namesakes: [],
    app: appOn(V1),
    running: V1,
    services: [],
    hasWaited: false,
    ...changes,
  } as Facts
  const options = { bundle, stack, rollout: rolloutOptions }
  const readiness = needsReadiness(facts, options) ? { hosts, healthcheck, uploadBytes: 1024 } : undefined
  return { ...decide({ ...facts, readiness } as Facts, options), asksHosts: readiness !== undefined }
}

function changesFor(given: Case): ChangeSet & { asksHosts: boolean } {
  const decision = decided(given)
  if (decision.type === 'refusal') throw decision.error
  return decision
}

const rolloutFor = (given: Case) => changesFor(given).operations.find(each => each.type === 'roll-out')!.rollout

const ROLLS_OUT = ['publish', 'report', 'roll-out']
const DEPLOYED = { app: appOn(V2), running: V2 }
const EXPORTS = { bundle: 'nav.bundle', hosts: [DEVICE, OFFLINE] }
const MIGRATES = {
  ...EXPORTS,
  release: releaseWith({ preDeploy: './migrate' }),
  rolloutOptions: { coordination: 'group' },
} as const
const DOMAINS = { file: { run: { domains: [{ name: 'nav.example.com' }] }, rollout: {} }, neighbours: [] }
const BEHIND_INGRESS = { ...DOMAINS, neighbours: [{ app: 'edge', isIngress: true, target: {} }] }
const TAKEN = { namesakes: [{ digest: digestOf(V1), manifest: V1, hasOtherFiles: true, isOwn: true }] }

test.each<[string, Case, string[]]>([
  ['the app is new', { app: undefined, running: undefined }, ROLLS_OUT],
  ['another release runs', {}, ROLLS_OUT],
  ['the release runs everywhere', DEPLOYED, ['report']],
  ['the release runs, but a host is behind', { app: appOn(V1, { target: imageOf(V2) }) }, ROLLS_OUT],
  ['only the placement changes', { ...DEPLOYED, placement: PLACEMENT }, ROLLS_OUT],
  ['the release runs under a version that is taken', { ...DEPLOYED, ...TAKEN }, ['report']],
  ['the release is being rolled out', rollingOut(V2), ['report', 'follow']],
  ['it is being rolled out, with --detach', { ...rollingOut(V2), rolloutOptions: { detach: true } }, ['report']],
  ['its rollout is paused', rollingOut(V2, { phase: 'paused' }), ROLLS_OUT],
  ['its local plan has expired', rollingOut(V2, { expires: NOW - 1 }), ROLLS_OUT],
  ['the awaited rollout placed the app as wanted', { ...DEPLOYED, hasWaited: true }, []],
  ['the awaited rollout placed it otherwise', { ...DEPLOYED, hasWaited: true, placement: PLACEMENT }, ROLLS_OUT],
  ['a new release is exported', EXPORTS, [...ROLLS_OUT, 'export']],
  ['a deployed release is exported', { ...EXPORTS, ...DEPLOYED }, ['publish', 'report', 'export']],
  ['an export has to wait for the rollout', { ...EXPORTS, ...rollingOut(V2) }, ['report', 'follow']],
  ['an export has waited for the rollout', { ...EXPORTS, ...DEPLOYED, hasWaited: true }, ['publish', 'export']],
  ['an online device can run preDeploy before the export', MIGRATES, [...ROLLS_OUT, 'export']],
  [
    'preDeploy has run before, and all devices are offline',
    { ...MIGRATES, hosts: [OFFLINE], app: appOn(V1, { target: imageOf(V2) }) },
    [...ROLLS_OUT, 'export'],
  ],
  [
    'all devices are offline, and there is no preDeploy',
    { ...MIGRATES, hosts: [OFFLINE], release: releaseWith() },
    [...ROLLS_OUT, 'export'],
  ],
  ['it has the first domain of its group', DOMAINS, ['add-ingress', ...ROLLS_OUT, 'show-domains']],
  [
    'the first deploy of the ingress has failed',
    { ...DOMAINS, neighbours: [{ app: 'ingress', target: null, rollout: { phase: 'aborted' } }] },
    ['add-ingress', ...ROLLS_OUT, 'show-domains'],
  ],
  ['its group has an ingress', BEHIND_INGRESS, [...ROLLS_OUT, 'show-domains']],
  ['it runs, but the ingress is gone', { ...DOMAINS, ...DEPLOYED }, ['add-ingress', 'report', 'show-domains']],
  ['it has domains, with --detach', { ...BEHIND_INGRESS, rolloutOptions: { detach: true } }, ROLLS_OUT],
  ['a deployer key cannot see the ingress', { ...DOMAINS, neighbours: undefined }, [...ROLLS_OUT, 'show-domains']],
])('chooses the operations if %s', (_, given, types) => {
  const { operations, asksHosts } = changesFor(given)
  expect(operations.map(({ type }) => type)).toEqual(types)
  expect(asksHosts).toBe(types.includes('publish'))
})

const UNFIT = [host('n0', { problem: 'port 80 is in use' })]

test.each<[string, Case, string, string]>([
  ['the version is taken, before asking the hosts', { ...TAKEN, hosts: UNFIT }, 'conflict', 'already exists'],
  ['a host cannot run it, before checking --export', { ...EXPORTS, hosts: UNFIT }, 'refused', 'n0: port 80 is in use'],
  [
    'another stack has an app with the same full name',
    { running: manifestOf('v1', { stack: 'a-b' }), release: releaseWith({ stack: 'a' }) },
    'conflict',
    'already exists in stack a-b',
  ],
  [
    "an app in no stack has the name of a Compose project's service",
    { stack: 'a', release: releaseWith({ stack: 'a' }) },
    'conflict',
    'already exists outside the stack',
  ],
  ['no host matches', { ...EXPORTS, hosts: [] }, 'refused', 'deploy.yaml: rollout.select matches no host'],
  ['it is exported for servers', { ...EXPORTS, hosts: SERVERS }, 'refused', 'has no such hosts'],
  [
    'an export cannot wait for a shared budget',
    { ...EXPORTS, rolloutOptions: { canary: 1, detach: true } },
    'bad-input',
    '--detach',
  ],
  ['no device is online to run preDeploy', { ...MIGRATES, hosts: [OFFLINE, SILENT] }, 'refused', 'preDeploy'],
  ['a local plan would skip preDeploy', { ...MIGRATES, hosts: [DEVICE], rolloutOptions: {} }, 'refused', 'preDeploy'],
  ['a host cannot run it, before adding an ingress', { ...DOMAINS, hosts: UNFIT }, 'refused', 'port 80 is in use'],
  [
    "another app has the ingress's name",
    { ...DOMAINS, neighbours: [{ app: 'ingress', target: {} }] },
    'refused',
    'no run.ingress',
  ],
  ['an ingress would need its own signatures', { ...DOMAINS, rolloutOptions: { sign: 'plan' } }, 'refused', '--sign'],
])('refuses a release if %s', (_, given, code, message) => {
  expect(decided(given)).toMatchObject({ type: 'refusal', error: { code, message: expect.stringContaining(message) } })
})

test.each<[string, Case, string | undefined]>([
  ['an ordinary deploy', {}, undefined],
  ['notes, even with a refusal', { hosts: [{ ...UNFIT[0], notes: ['low on disk'] }] }, 'n0: low on disk'],
  ['a stack that gives a deployed app another name', { unstacked: { app: 'db' } }, 'app db keeps running'],
  ['no health check', { healthcheck: 'absent' }, 'has no run.checks'],
  ['a dropped volume', { running: manifestOf('v1', { volumes: ['db:/data'] }) }, 'no longer lists db'],
  ['a service of two groups', { services: [{ service: 'db', groups: ['web', 'eu'] }] }, 'also in group eu'],
  ['a service of this group alone', { services: [{ service: 'db', groups: ['web'] }] }, undefined],
  ['hosts left running', { ...DEPLOYED, misplaced: 'nav still runs on n1' }, 'nav still runs on n1; to stop'],
  ['hosts left running, a second time', { ...DEPLOYED, misplaced: 'nav still runs on n1', hasWaited: true }, undefined],
  ['a problem of a deployed release', { app: appOn(V2, { hosts: [host('n0', { problem: 'exits' })] }) }, 'n0: exits'],
  ['offline devices that take turns', { hosts: [DEVICE, OFFLINE] }, 'set rollout.coordination to local'],
  ['offline devices that are exported to', EXPORTS, undefined],
  [
    'a placement that --detach does not change',
    { ...rollingOut(V2), placement: PLACEMENT, rolloutOptions: { detach: true } },
    'keeps the placement',
  ],
])('chooses the warnings for %s', (_, given, text) => {
  expect(decided(given).warnings).toEqual(text === undefined ? [] : [expect.stringContaining(text)])
})

const V0 = manifestOf('v0')
const WAITING = { ...rollingOut(V0), hosts: [DEVICE, OFFLINE] }
const pausedBy = (code: string) => ({ ...WAITING, ...rollingOut(V0, { phase: 'paused', cause: { code } }) })

test.each<[string, Case, boolean]>([
  ['waits for an offline device', WAITING, true],
  ['has stalled', pausedBy('stalled'), true],
  ['was paused by an operator', pausedBy('operator'), false],
  ['was paused by a failure', pausedBy('host-failed'), false],
  ['has ended', { ...WAITING, ...rollingOut(V0, { phase: 'aborted' }) }, false],
  ['is local, and ends by itself', { ...WAITING, ...rollingOut(V0, { local: true }) }, false],
  ['is local, and is being undone', { ...WAITING, ...rollingOut(V0, { local: true, phase: 'reversing' }) }, true],
  ['has all its devices online', { ...WAITING, hosts: [DEVICE] }, false],
  ['includes a server', { ...WAITING, hosts: [...SERVERS, OFFLINE] }, false],
  ['waits, but the plan is only saved', { ...WAITING, rolloutOptions: { sign: 'plan' } }, false],
  ['waits, but the plan needs more signatures', { ...WAITING, rights: { signsAlone: false } }, false],
])('decides whether to supersede a rollout that %s', (_, given, supersedes) => {
  expect(rolloutFor(given).superseded).toEqual(supersedes ? { generation: 7, version: 'nav:v0' } : undefined)
})

test("a failed first rollout is superseded, and keeps its failure as the abort's reason", () => {
  const failed = rollingOut(V0, { phase: 'paused', failed: 1, target: null, reason: 'n0 failed' })
  expect(rolloutFor(failed).superseded).toEqual({ generation: 7, version: 'nav:v0', reason: 'n0 failed' })
})

const FIRST = { app: undefined, hosts: [host('n0')] }

test.each<[string, Case, object, string[] | undefined]>([
  ['a first deploy to one host', FIRST, { copy: false }, undefined],
  ['a first deploy through its only host', { ...FIRST, daemon: 'n0' }, {}, undefined],
  ['a first deploy with --detach', { ...FIRST, rolloutOptions: { detach: true } }, { detach: true }, undefined],
  ['a device that does not answer', { hosts: [DEVICE, SILENT] }, {}, ['d0']],
  [
    'an export to such a device',
    { ...EXPORTS, hosts: [DEVICE, SILENT] },
    { coordination: 'local', expires: 90 * 86_400_000 },
    undefined,
  ],
])("chooses the rollout's options and hosts for %s", (_, given, options, hosts) => {
  const rollout = rolloutFor(given)
  expect([rollout.options, rollout.hosts]).toEqual([options, hosts])
})

describe('a printed change set', () => {
  function shown(given: Case): { json: object; text: string } {
    const show = vi.fn()
    showChangeSet({ show } as never, changesFor(given))
    return { json: show.mock.calls[0]![0], text: show.mock.calls[0]![1]() }
  }

  test('lists the differences, and then the steps', () => {
    expect(shown(WAITING).text.split('\n')).toEqual([
      'would deploy nav:v2 to group web, replacing nav:v1',
      'hosts: d0, d1',
      'files: 2.0 KiB, of which 1.0 KiB to upload',
      'settings: unchanged',
      'step 1: upload and sign nav:v2',
      'step 2: start a rollout of nav, superseding the unfinished rollout of nav:v0, and wait for it',
    ])
  })

  test('has the JSON fields that scripts read', () => {
    const identity = { app: 'nav', group: 'web', image: imageOf(V2) }
    expect(shown(DEPLOYED).json).toEqual({ ...identity, changed: false, operations: [] })
    expect(shown({ placement: PLACEMENT, hosts: [host('n0')] }).json).toEqual({
      ...identity,
      changed: true,
      hosts: ['n0'],
      placement: PLACEMENT,
      stopping: ['n1'],
      filesChanged: true,
      uploadBytes: 1024,
      changes: [],
      operations: ['publish', 'roll-out'].map(type => ({ type, text: expect.any(String) })),
    })
  })
})
