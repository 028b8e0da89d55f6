// Writes the reference pages and the JSON Schemas. With --check it writes nothing, and fails if one is out of date.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { DEPLOY_SCHEMA } from '../../cli/apps/file/schema-name.ts'
import { ROOT } from '../project.ts'
import { deployYamlPage } from './pages/deploy-yaml.ts'
import { fleetctlPage } from './pages/fleetctl.ts'
import { fleetdYamlPage } from './pages/fleetd-yaml.ts'
import { routesPage } from './pages/routes.ts'
import { deploySchema, fleetdSchema } from './schema/files.ts'

const formatted = (schema: object): string =>
  execFileSync(resolve(ROOT, 'node_modules/.bin/biome'), ['format', '--stdin-file-path=schema.json'], {
    cwd: ROOT,
    input: JSON.stringify(schema),
    encoding: 'utf8',
  })

const FILES: Readonly<Record<string, string>> = {
  'docs/reference/fleetctl.md': fleetctlPage(),
  'docs/reference/deploy-yaml.md': deployYamlPage(),
  'docs/reference/fleetd-yaml.md': fleetdYamlPage(),
  'docs/reference/routes.md': routesPage(),
  [`protocol/schemas/${DEPLOY_SCHEMA}`]: formatted(deploySchema()),
  'protocol/schemas/fleetd.schema.json': formatted(fleetdSchema()),
}

for (const [file, text] of Object.entries(FILES)) {
  const path = resolve(ROOT, file)
  if (!process.argv.includes('--check')) writeFileSync(path, text)
  else if (!existsSync(path) || readFileSync(path, 'utf8') !== text) {
    process.stderr.write(`${file} is out of date; run "npm run docs"\n`)
    process.exitCode = 1
  }
}
