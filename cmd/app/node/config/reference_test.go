package config

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/pagetest"
)

func TestReferenceOfConfigKeys(t *testing.T) {
	page := processKeys("Keys of both processes", RoleBoth) +
		processKeys("Keys of quorumd", RoleQuorum) + processKeys("Keys of brokerd", RoleBroker)
	pagetest.Check(t, "../../../../docs/reference/config.md", page+dynamicKeys()+foreignKeys())
}

func processKeys(title string, roles Role) string {
	page := "\n## " + title + "\n" + pagetest.Header("key", "default", "meaning")
	for _, k := range keys {
		if k.roles == roles {
			page += pagetest.Row(pagetest.Code(k.Name), pagetest.Code(k.Default), describeKey(k))
		}
	}
	return page
}

func describeKey(k Key) string {
	text := k.Doc
	// The description of any other kind already has its format.
	if want := k.kind.want; strings.Contains(want, "number") {
		text += " " + strings.ToUpper(want[:1]) + want[1:] + "."
	}
	if k.appliedBy != 0 {
		text += " Only " + k.appliedBy.String() + " applies it."
	}
	for _, alias := range k.aliases {
		text += " Alias: `" + alias + "`."
	}
	if k.perListener {
		text += " Per listener."
	}
	if k.Secret {
		text += " Secret."
	}
	return text
}

func dynamicKeys() string {
	describe := func(k topicconfig.Key) string {
		if k.NoEffect != "" {
			return k.Doc + " It has no effect: " + k.NoEffect + "."
		}
		return k.Doc
	}
	page := "\n## Topic configs\n" + pagetest.Header("key", "key for all topics", "default", "meaning")
	ofTopics := map[string]bool{}
	for _, k := range topicconfig.Keys() {
		ofTopics[k.ServerName] = true
		page += pagetest.Row(pagetest.Code(k.Name), pagetest.Code(k.ServerName), pagetest.Code(k.Default), describe(k))
	}
	page += "\n## Group configs\n" + pagetest.Header("key", "key for all groups", "default", "meaning")
	for _, k := range topicconfig.GroupKeys() {
		page += pagetest.Row(pagetest.Code(k.Name), pagetest.Code(k.ServerName), pagetest.Code(k.Default), describe(k))
	}
	page += "\n## Other dynamic configs of brokers\n" + pagetest.Header("key", "default", "meaning")
	for _, k := range topicconfig.ServerKeys() {
		if !ofTopics[k.Name] {
			page += pagetest.Row(pagetest.Code(k.Name), pagetest.Code(k.Default), describe(k))
		}
	}
	return page
}

func foreignKeys() string {
	page := "\n## Kafka keys that are refused\n\nA process does not start if one of these asks for a protection, unless `" +
		UnenforcedKey + "=accept` is set.\n"
	page += pagetest.Header("key", "in Skiff", "instead")
	for _, p := range protections {
		page += pagetest.Row(pagetest.Code(p.key), p.lacks, p.instead)
	}
	return page
}
