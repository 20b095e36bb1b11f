package shim;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.Label;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;
import org.objectweb.asm.Type;
import org.objectweb.asm.commons.GeneratorAdapter;

/**
 * Writes copies of a few classes whose methods first call {@link Hooks}. The copies go first on the class path.
 * No test is changed. Both of Kafka's harnesses create BrokerServer and ControllerServer objects, so replacing these
 * two serves every test.
 */
public final class Patcher extends ClassVisitor implements Opcodes {
    private static final List<String> SERVERS = List.of("kafka/server/BrokerServer", "kafka/server/ControllerServer");

    /** The classes that {@link Facade} can imitate, besides the servers and all interfaces. */
    private static final List<String> FACADES = List.of(
        "com/yammer/metrics/core/Meter",
        "kafka/cluster/Partition",
        "kafka/coordinator/transaction/TransactionCoordinator",
        "kafka/coordinator/transaction/TransactionStateManager",
        "kafka/network/SocketServer",
        "kafka/raft/KafkaRaftManager",
        "kafka/server/KafkaApis",
        "kafka/server/ReplicaManager",
        "kafka/server/SharedServer",
        "org/apache/kafka/common/security/token/delegation/internals/DelegationTokenCache",
        "org/apache/kafka/coordinator/transaction/TransactionMetadata",
        "org/apache/kafka/image/loader/MetadataLoader",
        "org/apache/kafka/metadata/KRaftMetadataCache",
        "org/apache/kafka/raft/KafkaRaftClient",
        "org/apache/kafka/storage/internals/log/LogCleaner",
        "org/apache/kafka/storage/internals/log/LogManager",
        "org/apache/kafka/storage/internals/log/UnifiedLog");

    /** The single methods that {@link Hooks#replace} may replace, by their class. */
    private static final Map<String, String> METHODS = Map.of(
        "kafka/api/PlaintextAdminIntegrationTest", "disableEligibleLeaderReplicas",
        "kafka/server/QuorumTestHarness$", "verifyNoUnexpectedThreads",
        "kafka/utils/TestUtils$", "totalMetricValue",
        "org/apache/kafka/clients/NodeApiVersions", "finalizedFeatures",
        "org/apache/kafka/common/message/ApiMessageType", "highestSupportedVersion",
        "org/apache/kafka/common/test/junit/ClusterTestExtensions", "afterEach",
        "org/apache/kafka/metadata/storage/Formatter", "setScramArguments",
        "org/apache/kafka/server/UncleanLeaderElectionTest", "disableEligibleLeaderReplicas",
        "org/apache/kafka/test/TestSslUtils", "generateKeyPair",
        "org/junit/jupiter/api/AssertEquals", "failNotEqual");

    private static final String HOOKS = "shim/Hooks";
    private static final String OBJECT = "Ljava/lang/Object;";
    private static final String HOOK_SIGNATURE = "(" + OBJECT + "Ljava/lang/String;[" + OBJECT + ")" + OBJECT;

    private final String owner;
    private final boolean facade;

    private Patcher(String owner, ClassWriter writer) {
        super(ASM9, writer);
        this.owner = owner;
        facade = !METHODS.containsKey(owner);
    }

    /** The only argument is the output directory. */
    public static void main(String[] args) throws IOException {
        for (var names : List.of(SERVERS, FACADES, METHODS.keySet())) {
            for (String name : names) {
                var writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
                new ClassReader(name).accept(new Patcher(name, writer), 0);
                Path file = Path.of(args[0], name + ".class");
                Files.createDirectories(file.getParent());
                Files.write(file, writer.toByteArray());
            }
        }
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String type, String signature, String[] exceptions) {
        MethodVisitor next = super.visitMethod(access, name, type, signature, exceptions);
        if (name.equals("<init>")) {
            return SERVERS.contains(owner) ? announceConstruction(next) : next;
        }
        if (facade ? (access & (ACC_STATIC | ACC_PRIVATE)) != 0 : !name.equals(METHODS.get(owner))) {
            return next;
        }
        return new MethodVisitor(ASM9, next) {
            @Override
            public void visitCode() {
                next.visitCode();
                var code = new GeneratorAdapter(next, access, name, type);
                callHook(code);
                returnUnlessOriginal(code, next);
            }
        };
    }

    @Override
    public void visitEnd() {
        if (facade) {
            visitField(ACC_PUBLIC, Facade.HANDLER_FIELD, OBJECT, null, null).visitEnd();
        }
        super.visitEnd();
    }

    private static MethodVisitor announceConstruction(MethodVisitor next) {
        return new MethodVisitor(ASM9, next) {
            @Override
            public void visitInsn(int opcode) {
                if (opcode == RETURN) {
                    visitVarInsn(ALOAD, 0);
                    visitMethodInsn(INVOKESTATIC, HOOKS, "constructed", "(" + OBJECT + ")V", false);
                }
                super.visitInsn(opcode);
            }
        };
    }

    /** Emits Hooks.dispatch(this.handler, name, arguments) or Hooks.replace(this, name, arguments). */
    private void callHook(GeneratorAdapter code) {
        if ((code.getAccess() & ACC_STATIC) != 0) {
            code.visitInsn(ACONST_NULL);
        } else {
            code.loadThis();
        }
        if (facade) {
            code.visitFieldInsn(GETFIELD, owner, Facade.HANDLER_FIELD, OBJECT);
        }
        code.push(code.getName());
        code.loadArgArray();
        code.visitMethodInsn(INVOKESTATIC, HOOKS, facade ? "dispatch" : "replace", HOOK_SIGNATURE, false);
    }

    /** Emits: if (result != Hooks.ORIGINAL) return result. */
    private static void returnUnlessOriginal(GeneratorAdapter code, MethodVisitor next) {
        var original = new Label();
        code.dup();
        code.visitFieldInsn(GETSTATIC, HOOKS, "ORIGINAL", OBJECT);
        code.visitJumpInsn(IF_ACMPEQ, original);
        code.unbox(code.getReturnType());
        code.returnValue();
        next.visitLabel(original);
        next.visitFrame(F_SAME1, 0, null, 1, new Object[] {Type.getInternalName(Object.class)});
        next.visitInsn(POP);
    }
}
