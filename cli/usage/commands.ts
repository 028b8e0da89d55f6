import type { Spec } from '../spec.ts'

export const USAGE: readonly Spec[] = []
