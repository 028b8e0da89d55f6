import { execFileSync } from 'node:child_process'
import { realpathSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { contentOf, programsOf, type Recipe, tarballOf } from '../../../../cli/hosts/package/programs.ts'
import { inspectRuntime } from '../../../../cli/hosts/package/runtime.ts'
import { ROOT } from '../../../../packaging/project.ts'
import { fakeArmBinary } from '../../../packaging/support.ts'
import { workspace } from '../../images/build/support.ts'

const recipeOf = (node: string, build = realpathSync(join(ROOT, 'dist'))): Recipe => ({
  build,
  version: '1.2.3',
  architecture: 'armhf',
  runtime: inspectRuntime(fakeArmBinary(node), 'Node.js licence'),
  date: new Date(0),
})

async function unpackedTarball(): Promise<string> {
  const dir = workspace()
  execFileSync('tar', ['-xf', '-', '-C', dir], { input: await tarballOf(recipeOf('26.12.0')) })
  return join(dir, 'fleetd')
}

test('a package has the native modules of every architecture of hosts, and none for other systems', () => {
  const modules = [...programsOf(recipeOf('26.12.0')).keys()].flatMap(path => /prebuilds\/(.*)/.exec(path)?.[1] ?? [])
  expect(modules.sort()).toEqual([
    'linux-arm/classic-level.armv6.node',
    'linux-arm/classic-level.armv7.node',
    'linux-arm64/classic-level.armv8.node',
    'linux-x64/classic-level.node',
  ])
})

test("an installed package assembles the same package again, without the user's files beside it", async () => {
  const installed = await unpackedTarball()
  writeFileSync(join(installed, 'operator.key'), 'secret')
  const [again, direct] = await Promise.all([tarballOf(recipeOf('26.1.0', installed)), tarballOf(recipeOf('26.1.0'))])
  expect(again.equals(direct)).toBe(true)
})

test('the SBOM lists the included Node in place of an earlier one, and a damaged installation is named', async () => {
  const installed = await unpackedTarball()
  const components = [
    { type: 'library', name: 'zod' },
    { type: 'platform', name: 'node', version: '26.12.0' },
  ]
  writeFileSync(join(installed, 'sbom.cdx.json'), JSON.stringify({ components }))
  const sbom = JSON.parse(String(contentOf(programsOf(recipeOf('26.1.0', installed)), 'sbom.cdx.json')))
  expect(sbom.components).toMatchObject([{ name: 'zod' }, { name: 'node', version: '26.1.0' }])
  rmSync(join(installed, 'fleetd-copy.js'))
  expect(() => programsOf(recipeOf('26.1.0', installed))).toThrow(/fleetd-copy\.js.*install fleetctl again/)
})
