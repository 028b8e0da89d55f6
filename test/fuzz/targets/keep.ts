import { AUDIT_HEADS, AUDIT_LOG, type AuditLogPage } from '../../../daemon/cluster/audit/wire.ts'
import { driftReport } from '../../../daemon/rollout/operator/node-orders.ts'
import {
  auditGenesis,
  createAuditCheck,
  type DriftReport,
  type Evidence,
  encode,
  encodeEvidence,
  FleetError,
  LIMITS,
  nextEntry,
  openEvidence,
} from '../../../protocol/index.ts'
import { image } from '../../rollout/ledger/fixtures.ts'
import { assertSame, crowd, HOSTILE, nils, type Target } from '../target.ts'
import { NODE, NOW } from '../world.ts'

const line = nextEntry({ seq: 0, hash: auditGenesis(NODE) }, NOW, {
  kind: 'plan-refused',
  subject: 'web',
  by: '',
  text: 'no',
  detail: { plan: image('p') },
}).line

/** Fuzzes the decoders of audit log requests and responses, including the lines of another node's log. */
export const auditMessage: Target = {
  name: 'audit-message',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    ...HOSTILE,
    AUDIT_LOG.request.encode({ entry: 7, line: 3 }),
    AUDIT_HEADS.request.encode(NODE),
    AUDIT_HEADS.response.encode([new Uint8Array(9), new Uint8Array(LIMITS.auditHead)]),
    AUDIT_LOG.response.encode({ lines: [line, line.replace('no', 'yes')], next: { entry: 1, line: 2 } }),
    AUDIT_LOG.response.encode({ lines: [line], next: null }),
    encode({ lines: new Array(4_000).fill('x'.repeat(60)), next: null }),
    encode({ lines: new Array(4_000).fill('{"seq":'.repeat(30)), next: null }),
    encode({ lines: nils(500_000), next: null }),
    encode({ lines: { length: { toString: 1 } }, next: null }),
    encode(nils(500_000)),
  ],
  run(input) {
    for (const attempt of [AUDIT_LOG.request.decode, AUDIT_HEADS.request.decode, AUDIT_HEADS.response.decode] as ((
      bytes: Uint8Array,
    ) => unknown)[]) {
      try {
        return attempt(input)
      } catch (error) {
        if (!(error instanceof FleetError)) throw error
      }
    }
    const page = AUDIT_LOG.response.decode(input)
    const check = createAuditCheck(NODE, [])
    for (const each of page.lines) check.take(each)
    check.end()
    return page
  },
  verify(value: AuditLogPage | string | readonly Uint8Array[] | { entry: number; line: number }) {
    if (typeof value === 'string')
      assertSame('a node', value, AUDIT_HEADS.request.decode(AUDIT_HEADS.request.encode(value as never)))
    else if ('lines' in value) assertSame('a page', value, AUDIT_LOG.response.decode(AUDIT_LOG.response.encode(value)))
    else if ('entry' in value) assertSame('a place', value, AUDIT_LOG.request.decode(AUDIT_LOG.request.encode(value)))
    else assertSame('heads', value, AUDIT_HEADS.response.decode(AUDIT_HEADS.response.encode(value)))
  },
}

const kept: DriftReport = {
  consent: { until: NOW, plan: image('v1'), reason: 'asked', by: 'ab' },
  drainFailure: '',
  drain: {
    act: 'stay',
    token: 7,
    since: NOW,
    reason: 'a new disk',
    by: 'ab',
    failure: '',
    waitingFor: '',
  },
  layers: [
    {
      layer: 'app',
      image: image('v1'),
      version: 'shop:v1',
      since: NOW,
      until: null,
      marks: [{ why: 'hotfix', reason: 'ticket 812', by: 'ab', at: NOW, due: NOW }],
      compared: { at: NOW, files: 1, bytes: 2, differences: [{ path: 'a/b', what: 'content' }], total: 1, error: null },
    },
  ],
}

/** Fuzzes the parser of the drift report that a node sends about its running layers. */
export const keptReport: Target = {
  name: 'kept-report',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    ...HOSTILE,
    encode(kept),
    encode({ layers: nils(500_000) }),
    encode({ layers: [{ ...kept.layers[0], marks: nils(500_000) }] }),
    encode({ layers: { length: { toString: 1 } } }),
    encode(crowd(60_000)),
  ],
  run: input => driftReport.decode(input),
  verify: (value: DriftReport) => assertSame('a report', value, driftReport.decode(encode(value))),
}

const evidence: Evidence = {
  format: 'fleetd/evidence/1',
  node: NODE,
  name: 'web-1',
  layer: 'app',
  image: image('v1'),
  version: null,
  slot: 'a',
  at: NOW,
  cause: 'failed',
  reason: 'http 500',
  log: 'x',
  program: { state: 'backoff', reason: 'exit code 3' },
  health: { health: 'failing', reason: 'http 500' },
  drift: { total: 1, differences: [{ path: 'a', what: 'content', content: 'eA==' }] },
}
const json = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value))

/** Fuzzes the decoder of evidence bundles that another node sends for storage. */
export const evidenceBundle: Target = {
  name: 'evidence-bundle',
  maxBytes: LIMITS.evidence + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    encodeEvidence(evidence).bytes,
    json({ ...evidence, drift: null }),
    json({ ...evidence, drift: { total: 1, differences: nils(50_000) } }),
    json({ ...evidence, drift: { total: 1, differences: { length: { toString: 1 } } } }),
    json(crowd(20_000)),
    Buffer.from('['.repeat(LIMITS.evidence)),
    Buffer.from('{"format":"fleetd/evidence/1","__proto__":{"node":1}}'),
    Uint8Array.of(0xff, 0xfe),
    new Uint8Array(LIMITS.evidence + 1).fill(0x20),
  ],
  run: openEvidence,
  verify: (value: Evidence) => assertSame('a bundle', value, openEvidence(encodeEvidence(value).bytes)),
}
