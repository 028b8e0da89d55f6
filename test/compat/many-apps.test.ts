import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import * as current from '../../protocol/index.ts'
import { NOW } from '../protocol/fleet.ts'
import { crowdedHost } from '../protocol/statements/crowded-host.ts'
import { NODES } from '../rollout/ledger/fixtures.ts'
import { grant, group } from '../rollout/ledger/group.ts'
import { BUILD_TIMEOUT_MS, buildRelease, type OldRelease, RELEASES, V0_3 } from './old-build.ts'

beforeAll(async () => void (await Promise.all(RELEASES.map(buildRelease))), BUILD_TIMEOUT_MS)

/** Imports a module of a release's source. */
async function moduleOf<T>({ root }: OldRelease, folder: string): Promise<T> {
  const [outfile, entryPoints] = [join(root, `${folder}.mjs`), [join(root, folder, 'index.ts')]]
  await build({ entryPoints, outfile, bundle: true, packages: 'external', format: 'esm', platform: 'node' })
  return import(outfile)
}

test.each(RELEASES)('fleetd $version reads the record and health report of a host with 128 apps', async release => {
  const old = await moduleOf<typeof current & { VITALS?: typeof current.HEALTH_REPORT }>(release, 'protocol')
  const { id, key, record, report } = crowdedHost(current.LIMITS.layers)
  const signedRecord = current.sign(current.RECORD, id, NOW, record, [key])
  expect(old.open(old.RECORD, id, signedRecord.bytes).body.name).toBe(record.name)
  const signedReport = current.sign(current.HEALTH_REPORT, id, NOW, report, [key])
  const { layers } = old.open(old.VITALS ?? old.HEALTH_REPORT, id, signedReport.bytes).body
  expect(layers.map(({ digest }) => digest)).toEqual(report.layers.slice(0, 16).map(({ digest }) => digest))
})

test('fleetd 0.3 reads and keeps the permit of a host with 128 apps', async () => {
  const old = await moduleOf<{ decodeValue(bytes: Uint8Array): unknown }>(V0_3, 'rollout')
  const apps = Array.from({ length: current.LIMITS.layers }, (_, at) => `app${at}`)
  const { value } = group()
    .roll('v1')
    .act(grant(NODES[0]!, { drain: true, apps }))
  expect(old.decodeValue(current.encode(value))).toMatchObject({ permits: value.permits })
})
