import { expect, test } from 'vitest'
import { type Facts, type Fault, whoseFault } from '../../../rollout/replacement/blame.ts'

test.each<[Partial<Facts>, Fault]>([
  [{ symptom: 'unhealthy' }, 'image'],
  [{ symptom: 'unhealthy', strikes: 2 }, 'image'],
  [{ symptom: 'unhealthy', wasCutOff: true, strikes: 1 }, 'network'],
  [{ symptom: 'unhealthy', wasCutOff: true, strikes: 2 }, 'unproven'],
  [{ symptom: 'unconfirmed' }, 'network'],
  [{ symptom: 'network-rechecked', earlier: 'network' }, 'unproven'],
  [{ symptom: 'network-rechecked', earlier: 'network', wasCutOff: true }, 'network'],
  [{ symptom: 'flip-failed' }, 'image'],
  [{ symptom: 'flip-overdue' }, 'unproven'],
  [{ symptom: 'trial-incomplete' }, 'unproven'],
  [{ symptom: 'unsuitable-host' }, 'unproven'],
  [{ symptom: 'taken-down' }, 'nobody'],
  [{ symptom: 'rollout-reversed' }, 'nobody'],
  [{ symptom: 'rollout-reversed', isLocal: true }, 'image'],
  [{ symptom: 'old-system-unhealthy', earlier: 'image' }, 'unproven'],
  [{ symptom: 'old-system-unhealthy', earlier: 'network' }, 'network'],
  [{ symptom: 'rollback-refused' }, 'unproven'],
  [{ symptom: 'rollback-refused', earlier: 'network' }, 'unproven'],
  [{ symptom: 'rollback-refused', earlier: 'image' }, 'image'],
])('the fault for %j is: %s', (facts, fault) => {
  expect(whoseFault({ symptom: 'unhealthy', wasCutOff: false, strikes: 0, isLocal: false, ...facts })).toBe(fault)
})
