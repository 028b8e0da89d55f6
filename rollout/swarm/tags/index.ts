// Merges registry pushes into one map from tag to image. Pure; daemon/images/tags stores and gossips them.

export { createTagRegister, type TagRegister } from './register.ts'
