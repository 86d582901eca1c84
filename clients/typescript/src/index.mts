// There is one build, so a program that both imports and requires the package has one of each class.
export * from "./index.js";
