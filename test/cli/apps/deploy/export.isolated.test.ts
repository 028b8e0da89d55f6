import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { candidateOf } from '../../../../cli/apps/deploy/candidate.ts'
import { deploy } from '../../../../cli/apps/deploy/deploy.ts'
import { digestOf, publish } from '../../../../cli/apps/deploy/release.ts'
import { withSource } from '../../../../cli/apps/file/source.ts'
import type { Context } from '../../../../cli/context.ts'

vi.mock('../../../../cli/apps/deploy/candidate.ts')
vi.mock('../../../../cli/apps/deploy/destination.ts')
vi.mock('../../../../cli/apps/legacy/earlier-release.ts')
vi.mock('../../../../cli/apps/legacy/old-daemon.ts')
vi.mock('../../../../cli/apps/status/misplaced.ts')
vi.mock('../../../../cli/apps/operate/placement.ts', async original => ({
  ...(await original<object>()),
  placementToSend: async () => null,
  isPlacedAs: () => false,
}))
vi.mock('../../../../cli/apps/deploy/release.ts')
vi.mock('../../../../cli/apps/deploy/shared-services.ts')
vi.mock('../../../../cli/apps/file/source.ts')
vi.mock('../../../../cli/apps/deploy/unchecked.ts')
vi.mock('../../../../cli/apps/deploy/versions.ts')
vi.mock('../../../../cli/rollouts/quorum-watch.ts')
vi.mock('../../../../cli/trust/authority.ts')
vi.mock('../../../../cli/trust/signer.ts', () => ({ signerOf: async () => ({ key: {} }) }))

const ONLINE = { intermittent: true, problem: null, notes: [] }
const OFFLINE = { ...ONLINE, leftOut: 'down' }
const PUBLISHED = new Error('published')

/** Runs `deploy --export` until it publishes the release, and then throws `PUBLISHED`. */
function exportTo(hosts: object[], { target = 'old', sharesBudget = true, migrates = true }): Promise<number> {
  const dir = mkdtempSync(join(tmpdir(), 'export-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const migration = migrates ? { preDeploy: './migrate' } : {}
  const rollout = sharesBudget ? { coordination: 'group' } : {}
  const file = { name: 'nav', source: 'src', run: { command: './nav' }, rollout, ...migration }
  writeFileSync(join(dir, 'deploy.yaml'), JSON.stringify(file))
  const app = { rollout: null, target: { digest: target } }
  vi.mocked(candidateOf).mockResolvedValue({ app, manifest: {}, release: { run: migration } } as never)
  vi.mocked(digestOf).mockReturnValue('new' as never)
  vi.mocked(withSource).mockImplementation(async (_context, _file, _options, use) => use({} as never))
  vi.mocked(publish).mockRejectedValue(PUBLISHED)
  const context = { client: { stream: async () => ({ hosts }) } } as unknown as Context
  return deploy(context, dir, { export: join(dir, 'nav.bundle') })
}

test.each([
  ['all devices are offline', [OFFLINE, { ...ONLINE, leftOut: 'out-of-range' }], {}],
  ['the devices share no budget', [ONLINE], { sharesBudget: false }],
])('refuses to export a release with a preDeploy command, and publishes nothing, if %s', async (_, hosts, options) => {
  await expect(exportTo(hosts, options)).rejects.toMatchObject({
    code: 'refused',
    message: expect.stringContaining('preDeploy'),
  })
})

test.each([
  ['an online host can finish the rollout', [ONLINE, OFFLINE], {}],
  ['the release has already completed a rollout', [OFFLINE], { target: 'new' }],
  ['the release has no preDeploy', [OFFLINE], { migrates: false }],
])('the preDeploy check allows a release to be exported if %s', async (_, hosts, options) => {
  await expect(exportTo(hosts, options)).rejects.toBe(PUBLISHED)
})
