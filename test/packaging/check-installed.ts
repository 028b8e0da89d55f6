// Smoke-tests installed packages for `npm run release`. Each argument is the bin directory of one package.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { MANIFEST, run } from '../../packaging/project.ts'
import { deployHello } from './support.ts'

for (const bin of process.argv.slice(2)) {
  for (const program of ['fleetd', 'fleetctl'])
    assert.equal(run(join(bin, program), ['--version']).trim(), MANIFEST.version)
  const schemas = join(dirname(realpathSync(join(bin, 'fleetd'))), 'schemas')
  execFileSync('diff', ['--brief', 'protocol/schemas', schemas], { stdio: 'inherit' })
  assert.match((await deployHello(bin)).answer, /^Hello/)
  console.log(`${bin}: is version ${MANIFEST.version}, has the schemas and deploys examples/hello`)
}
