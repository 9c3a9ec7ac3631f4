// The part of the stores' interface that our modules use. See module.rs.

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#ifndef VERSION
#define VERSION 1
#endif

typedef struct Context Context;
typedef struct Text Text;
typedef struct Key Key;
typedef int Command(Context *, Text **, int);

typedef struct {
    uint64_t version;
    Text *(*load)(void *file, int encoding);
    void (*save)(void *file, Text *);
    void *rewrite, *memory;
    void (*digest)(void *digest, Text *);
    void (*free)(Text *);
    int (*load_rest)(void *file, int encoding, int when);
    void (*save_rest)(void *file, int when);
    int when;
    void *others[8];
    void (*save_rest_if_any)(void *file, int when);
} Methods;

typedef struct {
    uint64_t id, version;
} Event;

// The store's functions, each with its result and its arguments.
#define FUNCTIONS(F)                                                                   \
    F(int, AddACLCategory, Context *, const char *)                                     \
    F(void, AutoMemory, Context *)                                                     \
    F(void *, BlockClient, Context *, Command *, Command *, void *, long long)         \
    F(void *, Call, Context *, const char *, const char *, ...)                         \
    F(int, CreateCommand, Context *, const char *, Command *, const char *, int, int, int) \
    F(void *, CreateDataType, Context *, const char *, int, Methods *)                 \
    F(Text *, CreateString, Context *, const char *, size_t)                           \
    F(unsigned long long, DbSize, Context *)                                           \
    F(void, DigestAddStringBuffer, void *, const char *, size_t)                       \
    F(void, DigestEndSequence, void *)                                                 \
    F(void, FreeString, Context *, Text *)                                             \
    F(void *, GetCommand, Context *, const char *)                                      \
    F(int, KeyType, Key *)                                                             \
    F(int, LoadConfigs, Context *)                                                      \
    F(Text *, LoadString, void *)                                                      \
    F(long long, Milliseconds, void)                                                   \
    F(void *, ModuleTypeGetType, Key *)                                                \
    F(Text *, ModuleTypeGetValue, Key *)                                               \
    F(int, ModuleTypeSetValue, Key *, void *, Text *)                                  \
    F(Key *, OpenKey, Context *, Text *, int)                                          \
    F(int, RegisterEnumConfig, Context *, const char *, int, unsigned, const char **, const int *, int, void *, void *, void *, void *) \
    F(int, Replicate, Context *, const char *, const char *, ...)                       \
    F(int, ReplicateVerbatim, Context *)                                               \
    F(int, ReplyWithArray, Context *, long)                                            \
    F(int, ReplyWithError, Context *, const char *)                                    \
    F(int, ReplyWithLongLong, Context *, long long)                                    \
    F(int, ReplyWithNull, Context *)                                                   \
    F(int, ReplyWithSimpleString, Context *, const char *)                             \
    F(int, ReplyWithStringBuffer, Context *, const char *, size_t)                     \
    F(void, SaveString, void *, Text *)                                                \
    F(int, SetCommandACLCategories, void *, const char *)                               \
    F(void, SetModuleAttribs, Context *, const char *, int, int)                       \
    F(int, StringAppendBuffer, Context *, Text *, const char *, size_t)                \
    F(const char *, StringPtrLen, Text *, size_t *)                                    \
    F(int, SubscribeToServerEvent, Context *, Event, void *)                            \
    F(int, UnblockClient, void *, void *)                                              \
    F(int, WrongArity, Context *)

#define DECLARE(result, name, ...) static result (*name)(__VA_ARGS__);
FUNCTIONS(DECLARE)

// A function that an older store lacks stays null.
static void find_functions(Context *context) {
    int (*find)(const char *, void *) = *(int (**)(const char *, void *))context;
#define FIND(result, name, ...) find("RedisModule_" #name, &name);
    FUNCTIONS(FIND)
}

#define COMMAND(name, least)                                     \
    static int name##_body(Context *, Text **, int);             \
    static int name(Context *context, Text **words, int count) { \
        AutoMemory(context);                                     \
        return count < least ? WrongArity(context) : name##_body(context, words, count); \
    }                                                            \
    static int name##_body(Context *context, __attribute__((unused)) Text **words, __attribute__((unused)) int count)
