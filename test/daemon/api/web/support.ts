import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import axe from 'axe-core'
import pino from 'pino'
import { type Browser, chromium, type Page } from 'playwright-core'
import { bundlePage } from '../../../../build.mjs'
import { type Api, createApi } from '../../../../daemon/api/http/index.ts'
import { serveWeb, type Web } from '../../../../daemon/api/web/index.ts'
import {
  auditGenesis,
  authorityFrom,
  createFleetGenesis,
  type Digest,
  type Divergence,
  generateKeyPair,
  type MemberView,
  type Millis,
  type NodeId,
  type RolloutStatusView,
  sealEntry,
} from '../../../../protocol/index.ts'
import { type Fake, fakeService, member } from '../http/fake/index.ts'
import { simulatedAppHandlers } from './simulated-apps.ts'

/** The path of Chromium on Debian. */
export const CHROMIUM = '/usr/bin/chromium'

export const startBrowser = (executablePath: string = CHROMIUM): Promise<Browser> =>
  chromium.launch({
    executablePath,
    args: [
      ...['--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run'],
      ...['--disable-background-networking', '--disable-component-update', '--disable-sync'],
    ],
  })

export interface Served {
  readonly fake: Fake
  readonly url: string
  close(): Promise<void>
}

/** Collects a page's script errors, console messages, external requests and CSP violations. */
export function watchFor(page: Page, origin: string): string[] {
  const wrong: string[] = []
  page.on('pageerror', error => wrong.push(`error: ${error.message}`))
  page.on('console', line => wrong.push(`console: ${line.type()} ${line.text()}`))
  page.on('request', request => {
    if (!request.url().startsWith(origin)) wrong.push(`request: ${request.url()}`)
  })
  return wrong
}

export const DESK = { width: 1200, height: 800 }
export const PHONE = { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true }

/** Returns the page's serious and critical axe violations. */
export async function seriousIn(page: Page): Promise<string[]> {
  await page.evaluate(axe.source)
  const { violations } = (await page.evaluate('axe.run()')) as axe.AxeResults
  return violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`)
}

/** Builds the web UI and serves it with a fake daemon API. */
export async function servePage(): Promise<Served> {
  const directory = await mkdtemp(join(tmpdir(), 'fleetd-page-'))
  await bundlePage(directory)
  const log = pino({ level: 'silent' })
  const fake = fakeService()
  fake.authority = authorityFrom(createFleetGenesis(generateKeyPair(), fake.id, Date.now() as Millis).chain)
  Object.assign(fake.handlers, simulatedAppHandlers(fake))
  const api: Api = createApi({ handlers: fake.handlers, log })
  const web: Web = (await serveWeb({ address: '127.0.0.1:0', api, directory, log }))!
  return {
    fake,
    url: `http://${web.address}/`,
    async close() {
      await web.close()
      await api.close()
      await rm(directory, { recursive: true, force: true })
    },
  }
}

/** Gives the fake daemon a fleet of the given size, with a rollout in progress. */
export function showFleet({ fake }: Served, count: number): void {
  fake.members = simulatedFleet(count)
  fake.members[0] = { ...fake.members[0]!, id: fake.id, rttMs: null, estimatedRttMs: null }
  fake.push(simulatedRollout(fake.members))
  fake.divergence = simulatedDivergence(fake.members)
  fake.log = simulatedLog(fake.id)
  fake.promises = fake.members.slice(2, 4).map(({ id, name, status }, at) => ({
    promise: 'orders',
    node: id,
    nodeName: name,
    status,
    brokenAt: null,
    repairedAt: null,
    ...(at === 0
      ? { state: 'broken', reason: 'check http: /orders answered 503', kept: 0.712 }
      : { state: 'kept', reason: '', kept: 1 }),
  }))
}

/** Gives the fake daemon five hosts in two groups that run a few apps. One replica of shop-web fails. */
export function showShop({ fake }: Served): void {
  const host = (name: string, group: string, zone: string, releases: string[]) =>
    member(name, {
      group,
      zone,
      layers: releases.map(version => ({ ...layer(NEW, version), layer: version.split(':')[0]!, health: 'passing' })),
    })
  const failing = host('web2', 'production', 'fra-2', ['shop-web:v41', 'shop-worker:v41', 'ingress:2.10'])
  fake.members = [
    { ...host('web1', 'production', 'fra-1', ['shop-web:v41', 'docs:2026.3', 'ingress:2.10']), id: fake.id },
    {
      ...failing,
      health: 'failing',
      reason: 'check http: 503 from /healthz, 3 times',
      layers: failing.layers.with(0, { ...failing.layers[0]!, health: 'failing' }),
    },
    host('web3', 'production', 'ams-1', ['shop-web:v41', 'shop-db:17', 'ingress:2.10']),
    host('test1', 'staging', 'fra-1', ['mailpit:1.27', 'shop-db:18']),
    host('test2', 'staging', 'fra-2', ['shop-worker:v42']),
  ]
  fake.promises = []
  fake.push({ phase: 'done', permits: [] })
}

const HOUR = 3_600_000

/**
 * Builds a divergence report in which the target image was set a day ago and a failed member still runs an older one.
 */
function simulatedDivergence(members: readonly MemberView[]): Divergence {
  const since = (Date.now() - 26 * HOUR) as Millis
  const runs = (digest: Digest) => members.filter(({ layers }) => layers[0]?.digest === digest).length
  const straggler = members.find(({ status }) => status === 'failed')
  return {
    layers: [
      {
        group: 'web',
        layer: 'app',
        wanted: { digest: OLD, version: 'shop:v1' },
        running: [
          { digest: OLD, version: 'shop:v1', nodes: runs(OLD), since },
          { digest: NEW, version: 'shop:v2', nodes: runs(NEW), since: (Date.now() - 60_000) as Millis },
        ],
        stragglers:
          straggler === undefined
            ? []
            : [
                {
                  node: straggler.id,
                  name: straggler.name,
                  digest: null,
                  version: 'shop:v0',
                  since,
                  reason: 'it is failed',
                },
              ],
      },
    ],
    unknown: [],
  }
}

/** The audit log of a node that took part in a rollout. */
function simulatedLog(node: NodeId): string[] {
  const operator = 'c0ffee'.repeat(11).slice(0, 64)
  const told = [
    ['plan-accepted', 'web', operator, 'generation 7 of group web: layer app to shop:v2'],
    ['staged', 'app', '', 'shop:v2 is staged in slot b'],
    ['permit-taken', 'web', '', 'permit 41 of group web, to replace layer app'],
    ['activated', 'app', '', 'layer app runs shop:v2 from slot b'],
    ['healthy', 'app', '', 'shop:v2 is healthy, and two peers say so'],
    ['permit-returned', 'web', '', 'permit 41 of group web was given back: ok'],
  ] as const
  let previous = auditGenesis(node)
  return told.map(([kind, subject, by, text], at) => {
    const from = Date.now() - (told.length - at) * 9_000
    const { line, hash } = sealEntry({
      seq: at + 1,
      at: from as Millis,
      kind,
      subject,
      by,
      text,
      detail: {},
      previous,
    })
    previous = hash
    return line
  })
}

export const OLD = 'a'.repeat(64) as Digest
export const NEW = 'b'.repeat(64) as Digest
const ZONES = ['fra-1', 'fra-2', 'ams-1', 'ship-aurora', 'shop-17', 'lon-1', 'waw-1', 'sin-1']
const GROUPS = ['web', 'edge', 'store']

/** Builds the status of an in-progress rollout for members created by `simulatedFleet`. */
export function simulatedRollout(members: readonly MemberView[]): RolloutStatusView {
  const group = members.filter(each => each.group === 'web')
  const ok = group.filter(({ layers }) => layers.some(({ digest }) => digest === NEW)).length
  const holder = group.find(({ layers }) => layers.some(({ state }) => state === 'verifying')) ?? group[4]
  return {
    group: 'web',
    generation: 7,
    phase: 'rolling',
    image: { digest: NEW, version: 'shop:v2' },
    target: OLD,
    total: group.length,
    ok,
    failed: 0,
    pending: group.length - ok,
    permits:
      holder === undefined
        ? []
        : [{ token: 41, node: holder.id, name: holder.name, kind: 'replace', since: (Date.now() - 9_000) as Millis }],
    waves: [],
    reason: '',
  }
}

/** A deterministic fleet in several zones and groups, with a few faults and a rollout in progress. */
export function simulatedFleet(count: number, now: number = Date.now()): MemberView[] {
  return Array.from({ length: count }, (_, at) => {
    const group = count < 10 ? 'web' : GROUPS[(at * 7) % GROUPS.length]!
    const zone = count < 10 ? ZONES[at % 2]! : ZONES[(at * 5 + (at >> 4)) % ZONES.length]!
    const updated = group !== 'store' && at % 5 < 2
    const base = {
      zone,
      group,
      rttMs: 0.4 + (at % 17) / 10,
      estimatedRttMs: 1 + (at % 40) / 10,
      tags: { rack: `r${at % 12}` },
      since: (now - (at % 900) * 61_000) as Millis,
      layers: [layer(updated ? NEW : OLD, updated ? 'shop:v2' : 'shop:v1')],
    }
    return member(`${group}-${at}`, { ...base, ...oddity(at, count) })
  })
}

const layer = (
  digest: Digest,
  version: string,
  state: 'running' | 'verifying' | 'fetching' | 'waiting' = 'running',
  progress = 1,
) => ({
  layer: 'app',
  digest,
  version,
  state,
  progress,
})

/** Returns overrides that put some simulated members in an unusual state, such as failed, tainted or updating. */
function oddity(at: number, count: number): Partial<MemberView> {
  const every = count < 10 ? 1 : 1 + Math.floor(count / 300)
  switch (at % every === 0 ? (at / every) % 60 : -1) {
    case 1:
      return { layers: [layer(OLD, 'shop:v1', 'verifying')] }
    case 2:
      return { layers: [layer(OLD, 'shop:v1', 'fetching', 0.42)] }
    case 3:
      return { layers: [layer(OLD, 'shop:v1', 'waiting')] }
    case 4:
      return { taint: ['hotfix: a certificate by hand'] }
    case 21:
      return { status: 'failed', health: 'unknown' }
    case 22:
      return { health: 'failing', reason: 'check http of layer app: connection refused, 3 times' }
    case 23:
      return { status: 'suspect' }
    case 24:
    case 25:
      return { status: 'away', class: 'intermittent' }
    case 26:
      return { status: 'left' }
    case 27:
      return { health: 'unknown', layers: [] }
    default:
      return {}
  }
}
