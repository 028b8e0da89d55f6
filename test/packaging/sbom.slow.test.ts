import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { parts } from '../../packaging/licences.ts'
import { ROOT } from '../../packaging/project.ts'
import { buildInputs, sbom } from '../../packaging/sbom.ts'

interface Component {
  readonly 'bom-ref': string
  readonly name: string
}

let document: {
  readonly metadata: { readonly component: Component }
  readonly components: readonly Component[]
  readonly dependencies: readonly { readonly ref: string; readonly dependsOn: readonly string[] }[]
}
beforeAll(() => {
  document = JSON.parse(sbom(buildInputs()))
})

const named = (name: string): Component[] => document.components.filter(component => component.name === name)

test.each([
  ['libp2p', 'the daemon'],
  ['classic-level', 'the native module'],
  ['koffi', 'the native module of the copying process'],
  ['fastify', 'a module that loads on demand'],
  ['commander', 'fleetctl'],
  ['preact', 'the web page'],
])('the SBOM lists %s, a library of %s, with its installed version', name => {
  const { version } = JSON.parse(readFileSync(join(ROOT, 'node_modules', name, 'package.json'), 'utf8'))
  expect(named(name)).toMatchObject([{ version, scope: 'required', purl: `pkg:npm/${name}@${version}` }])
})

test('the SBOM omits tools, and the dependencies that the build leaves out', () => {
  expect(['vitest', 'esbuild', '@types/node', 'light-my-request', 'browser-level'].flatMap(named)).toEqual([])
})

test('the dependencies in the SBOM name only its components', () => {
  const known = [document.metadata.component, ...document.components].map(component => component['bom-ref'])
  const used = document.dependencies.flatMap(({ ref, dependsOn }) => [ref, ...dependsOn])
  expect(new Set(used)).toEqual(new Set(known))
})

test('the licence check treats every bundled library as shipped', () => {
  const shipped = parts()
    .filter(({ dev }) => !dev)
    .map(({ path, version }) => `${path.replace(/^.*node_modules\//, '')}@${version}`)
  const others = document.components.map(component => component['bom-ref']).filter(ref => !shipped.includes(ref))
  expect(others).toEqual([])
})
