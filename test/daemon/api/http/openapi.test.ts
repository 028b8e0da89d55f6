import { Validator } from '@seriousme/openapi-schema-validator'
import { expect, test } from 'vitest'
import { openapi } from '../../../../daemon/api/http/openapi.ts'

test('generates a valid OpenAPI 3.1 document whose references all resolve', async () => {
  const validator = new Validator()
  const { valid, errors } = await validator.validate(openapi('1.2.3'))
  expect(errors).toBeUndefined()
  expect(valid).toBe(true)
  expect(validator.version).toBe('3.1')
  // `resolveRefs` throws if any reference cannot be resolved.
  expect(JSON.stringify(validator.resolveRefs())).not.toContain('$ref')
})

test('the validator rejects a malformed OpenAPI document', async () => {
  const wrong = { ...openapi('1.2.3'), paths: { '/v1/info': { get: { responses: { 200: { content: {} } } } } } }
  expect((await new Validator().validate(wrong)).valid).toBe(false)
})

test('gives each operation a unique operationId', () => {
  const paths = Object.values(openapi('1.2.3').paths as Record<string, Record<string, { operationId?: string }>>)
  const names = paths.flatMap(methods => Object.values(methods).flatMap(({ operationId }) => operationId ?? []))
  expect(names).toContain('getImagesRefPeers')
  expect(new Set(names).size).toBe(names.length)
})
