# Never built. Dependabot reads only literal FROM lines, so this file repeats the default base images of Dockerfile.
# After an update here, tools/dependabot.test.ts fails until the other files name the same image.
FROM node:26.15.1-bookworm-slim
FROM debian:bookworm-slim
FROM gcr.io/etcd-development/etcd:v3.6.17
