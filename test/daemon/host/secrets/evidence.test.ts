import { expect, test } from 'vitest'
import { withoutSecrets } from '../../../../daemon/host/secrets/index.ts'
import { Redactor } from '../../../../daemon/host/secrets/redact.ts'
import type { Evidence } from '../../../../protocol/index.ts'

test('drift evidence includes only the path, not the content, of a file that contains a secret', () => {
  const redactor = new Redactor()
  redactor.add('correct-horse')
  const harmless = { path: 'app.pid', what: 'extra', content: btoa('4711') }
  const differences = [harmless, { path: 'app.conf', what: 'extra', content: btoa('password = correct-horse\n') }]
  const cleaned = withoutSecrets({ drift: { total: 2, differences } } as Evidence, text => redactor.redact(text))
  expect(cleaned.drift).toEqual({ total: 2, differences: [harmless, { path: 'app.conf', what: 'extra' }] })
})
